import com.sun.jna.Function;
import com.sun.jna.NativeLong;
import io.netty.channel.Channel;
import java.lang.instrument.ClassFileTransformer;
import java.lang.instrument.Instrumentation;
import java.net.InetSocketAddress;
import java.nio.ByteBuffer;
import java.nio.ByteOrder;
import java.security.ProtectionDomain;
import java.util.Arrays;
import org.objectweb.asm.ClassReader;
import org.objectweb.asm.ClassVisitor;
import org.objectweb.asm.ClassWriter;
import org.objectweb.asm.Label;
import org.objectweb.asm.MethodVisitor;
import org.objectweb.asm.Opcodes;

/**
 * Makes a node close every CQL and internode connection of another local user.
 *
 * <p>Netty passes each accepted connection to one method, to which this agent adds a call of
 * {@link #admit}. The lookup is that of {@code kvctl.gateway.peer_auth}, which explains its rules.
 */
public final class PeerAuthAgent implements ClassFileTransformer {
    private static final String ACCEPTOR =
            "io/netty/bootstrap/ServerBootstrap$ServerBootstrapAcceptor";
    private static final int AF_INET = 2, AF_INET6 = 10, AF_NETLINK = 16;
    private static final int SOCK_DGRAM = 2, NETLINK_SOCK_DIAG = 4, MSG_DONTWAIT = 0x40;
    private static final short SOCK_DIAG_BY_FAMILY = 20, NLM_F_REQUEST = 1;
    private static final byte IPPROTO_TCP = 6;
    private static final int NETLINK_ADDRESS_BYTES = 12, QUERY_BYTES = 72, REPLY_BYTES = 88;
    private static final int TYPE_OFFSET = 4, STATE_OFFSET = 17, UID_OFFSET = 80, INODE_OFFSET = 84;
    /** ESTABLISHED, and FIN_WAIT1, FIN_WAIT2 and CLOSE_WAIT for a half-closed connection. */
    private static final int CONNECTED_STATES = 1 << 1 | 1 << 4 | 1 << 5 | 1 << 8;

    private boolean isInstalled;

    /** Adds the check, or fails so that the node never serves without it. */
    public static void premain(String options, Instrumentation instrumentation)
            throws ClassNotFoundException {
        PeerAuthAgent agent = new PeerAuthAgent();
        instrumentation.addTransformer(agent);
        Class.forName(ACCEPTOR.replace('/', '.'), false, ClassLoader.getSystemClassLoader());
        instrumentation.removeTransformer(agent);
        if (!agent.isInstalled) {
            throw new IllegalStateException("cannot add peer authentication to " + ACCEPTOR);
        }
    }

    @Override
    public byte[] transform(
            ClassLoader loader, String name, Class<?> old, ProtectionDomain domain, byte[] code) {
        if (!ACCEPTOR.equals(name)) {
            return null;
        }
        ClassWriter writer = new ClassWriter(ClassWriter.COMPUTE_MAXS);
        Patcher patcher = new Patcher(writer);
        new ClassReader(code).accept(patcher, 0);
        byte[] patched = writer.toByteArray();
        isInstalled = patcher.hasPatched;
        return patched;
    }

    /** Starts {@code channelRead(context, accepted)} with {@code if (!admit(accepted)) return}. */
    private static final class Patcher extends ClassVisitor {
        boolean hasPatched;

        Patcher(ClassWriter writer) {
            super(Opcodes.ASM7, writer);
        }

        @Override
        public MethodVisitor visitMethod(
                int access, String name, String type, String signature, String[] exceptions) {
            MethodVisitor method = super.visitMethod(access, name, type, signature, exceptions);
            if (!name.equals("channelRead")) {
                return method;
            }
            hasPatched = true;
            return new MethodVisitor(Opcodes.ASM7, method) {
                @Override
                public void visitCode() {
                    super.visitCode();
                    Label admitted = new Label();
                    visitVarInsn(Opcodes.ALOAD, 2);
                    visitMethodInsn(
                            Opcodes.INVOKESTATIC, "PeerAuthAgent", "admit",
                            "(Ljava/lang/Object;)Z", false);
                    visitJumpInsn(Opcodes.IFNE, admitted);
                    visitInsn(Opcodes.RETURN);
                    visitLabel(admitted);
                    visitFrame(Opcodes.F_SAME, 0, null, 0, null);
                }
            };
        }
    }

    /** Returns true if an accepted channel comes from this user, and otherwise closes it. */
    public static boolean admit(Object accepted) {
        Channel channel = (Channel) accepted;
        InetSocketAddress client = (InetSocketAddress) channel.remoteAddress();
        InetSocketAddress server = (InetSocketAddress) channel.localAddress();
        // The second lookup fails if the connection was reset during the first.
        if (client != null && server != null && isOwn(client, server) && isOwn(server, client)) {
            return true;
        }
        channel.unsafe().closeForcibly();
        return false;
    }

    /** Returns true if this user has an open, connected socket with these addresses. */
    private static boolean isOwn(InetSocketAddress source, InetSocketAddress destination) {
        byte[] from = source.getAddress().getAddress(), to = destination.getAddress().getAddress();
        ByteBuffer query = nativeBuffer(QUERY_BYTES);
        query.putInt(QUERY_BYTES).putShort(SOCK_DIAG_BY_FAMILY).putShort(NLM_F_REQUEST).putLong(0);
        query.put((byte) (from.length == 4 ? AF_INET : AF_INET6)).put(IPPROTO_TCP);
        query.putShort((short) 0).putInt(-1).order(ByteOrder.BIG_ENDIAN);
        query.putShort((short) source.getPort()).putShort((short) destination.getPort());
        query.put(Arrays.copyOf(from, 16)).put(Arrays.copyOf(to, 16)).putInt(0).putLong(-1);
        ByteBuffer reply = nativeBuffer(REPLY_BYTES);
        return askKernel(query.array(), reply.array())
                && reply.getShort(TYPE_OFFSET) == SOCK_DIAG_BY_FAMILY
                && (CONNECTED_STATES >> reply.get(STATE_OFFSET) & 1) != 0
                && reply.getInt(INODE_OFFSET) != 0
                && reply.getInt(UID_OFFSET) == libc("geteuid");
    }

    /** Sends a query, and returns true if the kernel's response has filled {@code reply}. */
    private static boolean askKernel(byte[] query, byte[] reply) {
        int socket = libc("socket", AF_NETLINK, SOCK_DGRAM, NETLINK_SOCK_DIAG);
        if (socket < 0) {
            return false;
        }
        byte[] kernel = nativeBuffer(NETLINK_ADDRESS_BYTES).putShort((short) AF_NETLINK).array();
        try {
            return libc("connect", socket, kernel, kernel.length) == 0
                    && libc("send", socket, query, new NativeLong(query.length), 0) == query.length
                    && libc("recv", socket, reply, new NativeLong(reply.length), MSG_DONTWAIT)
                            == reply.length;
        } finally {
            libc("close", socket);
        }
    }

    private static ByteBuffer nativeBuffer(int size) {
        return ByteBuffer.allocate(size).order(ByteOrder.nativeOrder());
    }

    private static int libc(String function, Object... arguments) {
        return Function.getFunction("c", function).invokeInt(arguments);
    }
}
