// Runs Kafka's command line tools one after the other in one JVM, because starting a JVM for each tool takes longer
// than the tool's work. `scripts/kafka with-tools` starts this program, which prints its port.
// A call consists of the caller's process id, the tool's class, the number of arguments, and the arguments, each ended
// by a zero byte. The answer is the exit status. The tool uses the caller's file descriptors 4, 5 and 6 as standard
// input, output and error.

import java.io.*;
import java.lang.reflect.InvocationTargetException;
import java.net.*;
import java.nio.charset.StandardCharsets;
import java.util.*;
import org.apache.kafka.common.utils.internals.Exit;

public class Tools {
    /** Thrown instead of an exit. It passes through the tool, so that the tool closes its clients. */
    static class Exited extends Error {}

    /** A stream whose target changes with each call. Scala and the logger keep the first System.out that they see. */
    static class Output extends OutputStream {
        volatile OutputStream to = OutputStream.nullOutputStream();

        @Override public void write(int b) throws IOException { write(new byte[] {(byte) b}, 0, 1); }
        @Override public void write(byte[] b, int from, int count) throws IOException {
            if (Thread.currentThread() == exited) return;
            try {
                to.write(b, from, count);
            } catch (IOException e) {
                // Its reader has gone (`| head -1`). An error would stay with the stream, and be the next tool's.
                to = OutputStream.nullOutputStream();
            }
        }
    }

    static class Input extends InputStream {
        volatile InputStream from = InputStream.nullInputStream();

        @Override public int read() throws IOException { return from.read(); }
        @Override public int read(byte[] b, int at, int count) throws IOException { return from.read(b, at, count); }
        @Override public int available() throws IOException { return from.available(); }
    }

    static final Output OUT = new Output();
    static final Output ERR = new Output();
    static final Input IN = new Input();
    /**
     * The thread that has called exit. In a process of its own it would not run on, so its further output is dropped.
     * Other threads may still print.
     */
    static volatile Thread exited;
    /** Status of the tool's first exit; null if the tool has not called exit. */
    static volatile Integer status;
    /** The tool's shutdown hooks, which run when the tool has ended, for example to flush a producer. */
    static final List<Runnable> AT_END = new ArrayList<>();

    static String next(InputStream from) throws IOException {
        ByteArrayOutputStream word = new ByteArrayOutputStream();
        for (int b = from.read(); b > 0; b = from.read()) word.write(b);
        return word.toString(StandardCharsets.UTF_8);
    }

    static void exit(int code) {
        System.out.flush();
        System.err.flush();
        exited = Thread.currentThread();
        if (status == null) status = code;
        throw new Exited();
    }

    static int run(String name, String[] args) {
        status = null;
        try {
            Class.forName(name).getMethod("main", String[].class).invoke(null, (Object) args);
        } catch (InvocationTargetException e) {
            if (!(e.getCause() instanceof Exited)) {
                e.getCause().printStackTrace();
                return 1;
            }
        } catch (ReflectiveOperationException e) {
            e.printStackTrace();
            return 1;
        }
        return status == null ? 0 : status;
    }

    static void end() {
        exited = null;
        List.copyOf(AT_END).forEach(Runnable::run);
        AT_END.clear();
        System.out.flush();
        System.err.flush();
        OUT.to = ERR.to = OutputStream.nullOutputStream();
        IN.from = InputStream.nullInputStream();
    }

    public static void main(String[] unused) throws IOException {
        ServerSocket server = new ServerSocket(0, 50, InetAddress.getLoopbackAddress());
        System.out.println(server.getLocalPort());
        System.setOut(new PrintStream(new BufferedOutputStream(OUT, 128), true));
        PrintStream log = System.err;
        Thread.setDefaultUncaughtExceptionHandler((thread, error) -> error.printStackTrace(log));
        System.setErr(new PrintStream(new BufferedOutputStream(ERR, 128), true));
        System.setIn(IN);
        Exit.setExitProcedure((code, message) -> exit(code));
        Exit.setHaltProcedure((code, message) -> exit(code));
        Exit.setShutdownHookAdder((name, hook) -> AT_END.add(hook));
        while (true) {
            try (Socket caller = server.accept()) {
                InputStream call = new BufferedInputStream(caller.getInputStream());
                String streams = "/proc/" + next(call) + "/fd/";
                String tool = next(call);
                String[] args = new String[Integer.parseInt(next(call))];
                for (int i = 0; i < args.length; i++) args[i] = next(call);
                int ended;
                try (InputStream in = new FileInputStream(streams + 4);
                     OutputStream out = new FileOutputStream(streams + 5, true);
                     OutputStream err = new FileOutputStream(streams + 6, true)) {
                    IN.from = in;
                    OUT.to = out;
                    ERR.to = err;
                    ended = run(tool, args);
                    end();
                }
                caller.getOutputStream().write((ended + "\n").getBytes(StandardCharsets.UTF_8));
            }
        }
    }
}
