// Command etcd_client measures an etcd cluster with the native Go client, and prints a JSON result.
//
// Each worker has its own keys and one request in flight, and verifies every read. All workers share
// one connection to the leader, which saves the hop from a follower.
package main

import (
	"bytes"
	"context"
	"crypto/rand"
	"encoding/json"
	"flag"
	"fmt"
	"log"
	"os"
	"slices"
	"strings"
	"sync"
	"syscall"
	"time"

	clientv3 "go.etcd.io/etcd/client/v3"
)

const (
	timeout        = 30 * time.Second
	preloadWorkers = 256
)

var (
	endpoints  = flag.String("endpoints", "", "the members' client addresses, separated by commas")
	workload   = flag.String("workload", "put", "put or get")
	inFlight   = flag.Int("in-flight", 1, "the number of requests in flight")
	keys       = flag.Int("keys", 2000, "the number of keys")
	valueBytes = flag.Int("value-bytes", 100, "the size of a value")
	duration   = flag.Duration("time", time.Second, "the duration of the run")
)

type store struct {
	ctx    context.Context
	client *clientv3.Client
	values [][]byte
}

func must[T any](value T, err error) T {
	if err != nil {
		log.Fatal(err)
	}
	return value
}

func connect(addresses ...string) *clientv3.Client {
	return must(clientv3.New(clientv3.Config{Endpoints: addresses, DialTimeout: timeout}))
}

func connectToLeader(ctx context.Context, addresses []string) *clientv3.Client {
	cluster := connect(addresses...)
	defer cluster.Close()
	for _, address := range addresses {
		if status := must(cluster.Status(ctx, address)); status.Leader == status.Header.MemberId {
			return connect(address)
		}
	}
	log.Fatal("the cluster has no leader")
	return nil
}

func keyName(index int) string {
	return fmt.Sprintf("bench/%d", index)
}

func (s *store) put(index int) {
	s.values[index] = make([]byte, *valueBytes)
	must(rand.Read(s.values[index]))
	must(s.client.Put(s.ctx, keyName(index), string(s.values[index])))
}

func (s *store) get(index int) {
	found := must(s.client.Get(s.ctx, keyName(index))).Kvs
	if len(found) != 1 || !bytes.Equal(found[0].Value, s.values[index]) {
		log.Fatalf("wrong value for %s", keyName(index))
	}
}

func inParallel(workers int, work func(worker int)) {
	var group sync.WaitGroup
	for worker := range workers {
		group.Add(1)
		go func() {
			defer group.Done()
			work(worker)
		}()
	}
	group.Wait()
}

// measure repeats a request until the time is up, and returns the sorted latencies in milliseconds.
func measure(request func(index int)) []float64 {
	end := time.Now().Add(*duration)
	byWorker := make([][]float64, *inFlight)
	inParallel(*inFlight, func(worker int) {
		for index := worker; time.Now().Before(end); {
			began := time.Now()
			request(index)
			byWorker[worker] = append(byWorker[worker], time.Since(began).Seconds()*1000)
			if index += *inFlight; index >= *keys {
				index = worker
			}
		}
	})
	latencies := slices.Concat(byWorker...)
	slices.Sort(latencies)
	return latencies
}

func cpuSeconds() float64 {
	var usage syscall.Rusage
	must(0, syscall.Getrusage(syscall.RUSAGE_SELF, &usage))
	return time.Duration(usage.Utime.Nano() + usage.Stime.Nano()).Seconds()
}

func main() {
	flag.Parse()
	ctx, cancel := context.WithTimeout(context.Background(), *duration+timeout)
	defer cancel()
	s := &store{ctx, connectToLeader(ctx, strings.Split(*endpoints, ",")), make([][]byte, *keys)}
	defer s.client.Close()
	request := map[string]func(int){"put": s.put, "get": s.get}[*workload]
	if request == nil {
		log.Fatalf("unknown workload %q", *workload)
	}
	inParallel(preloadWorkers, func(worker int) {
		for index := worker; index < *keys; index += preloadWorkers {
			s.put(index)
		}
	})
	fmt.Println("preloaded") // The caller starts to count the servers' CPU time.
	began, cpuBefore := time.Now(), cpuSeconds()
	latencies := measure(request)
	count := len(latencies)
	must(0, json.NewEncoder(os.Stdout).Encode(map[string]any{
		"ops":     count,
		"seconds": time.Since(began).Seconds(),
		"cpu_s":   cpuSeconds() - cpuBefore,
		"p50_ms":  latencies[count/2],
		"p99_ms":  latencies[count*99/100],
	}))
}
