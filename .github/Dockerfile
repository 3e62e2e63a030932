# docker build -f .github/Dockerfile -t kvctl .
# docker run --rm --init -it kvctl                    open a shell with a five-node cluster
# docker run --rm --init kvctl kvctl demo partition   start the cluster and run one command
FROM python:3.15-slim AS build
COPY . /source
RUN pip wheel --no-cache-dir -c /source/requirements.lock -w /wheels /source

FROM python:3.15-slim
RUN --mount=type=bind,from=build,source=/wheels,target=/wheels \
    pip install --no-cache-dir --no-index --find-links /wheels kvctl \
    && useradd --create-home kvctl
USER kvctl
WORKDIR /home/kvctl
ENV KVCTL_HOME=/home/kvctl/clusters
# Run the container with --init so that orphaned node processes are reaped when they exit.
ENTRYPOINT ["sh", "-c", "kvctl up -q && exec \"$@\"", "kvctl"]
CMD ["bash"]
