import java.io.BufferedReader;
import java.io.ByteArrayInputStream;
import java.io.ByteArrayOutputStream;
import java.io.InputStreamReader;
import java.io.PrintStream;
import java.lang.reflect.InvocationTargetException;
import java.lang.reflect.Method;
import java.nio.charset.StandardCharsets;
import java.util.Arrays;
import java.util.Base64;
import java.util.concurrent.CompletableFuture;
import java.util.concurrent.TimeUnit;
import java.util.concurrent.TimeoutException;
import java.util.concurrent.locks.LockSupport;
import org.apache.kafka.common.utils.Exit;

/**
 * Runs Kafka's tools one after another in one JVM, because starting a JVM takes longer than most of them. Each line of
 * stdin is a command: `class TAB base64 of the tool's stdin TAB argument…`. Each response is one line:
 * `exit code TAB base64 of stdout TAB base64 of stderr`.
 */
public final class KafkaTools {
    private static final long RUN_MS_MAX = 60_000;
    private static final int TIMEOUT_EXIT_CODE = 124;

    public static void main(String[] args) throws Exception {
        PrintStream responses = System.out;
        BufferedReader commands = new BufferedReader(new InputStreamReader(System.in, StandardCharsets.UTF_8));
        for (String line = commands.readLine(); line != null; line = commands.readLine()) {
            String[] parts = line.split("\t", -1);
            ByteArrayOutputStream out = new ByteArrayOutputStream();
            ByteArrayOutputStream errors = new ByteArrayOutputStream();
            System.setOut(new PrintStream(out, true, StandardCharsets.UTF_8));
            System.setErr(new PrintStream(errors, true, StandardCharsets.UTF_8));
            System.setIn(new ByteArrayInputStream(Base64.getDecoder().decode(parts[1])));
            int code = run(parts[0], Arrays.copyOfRange(parts, 2, parts.length));
            responses.println(code + "\t" + encoded(out) + "\t" + encoded(errors));
            responses.flush();
        }
        Runtime.getRuntime().halt(0);
    }

    private static String encoded(ByteArrayOutputStream bytes) {
        return Base64.getEncoder().encodeToString(bytes.toByteArray());
    }

    private static int run(String tool, String[] args) throws Exception {
        CompletableFuture<Integer> code = new CompletableFuture<>();
        // Park the thread forever, so that no tool code runs after exit(), as in a real process.
        Exit.Procedure leave = (status, message) -> {
            code.complete(status);
            while (true) LockSupport.park();
        };
        Exit.setExitProcedure(leave);
        Exit.setHaltProcedure(leave);
        Thread thread = new Thread(() -> code.complete(exitCodeOf(tool, args)));
        thread.setDaemon(true);
        thread.start();
        try {
            return code.get(RUN_MS_MAX, TimeUnit.MILLISECONDS);
        } catch (TimeoutException late) {
            return TIMEOUT_EXIT_CODE;
        }
    }

    private static int exitCodeOf(String tool, String[] args) {
        try {
            Method main = Class.forName(tool).getMethod("main", String[].class);
            main.invoke(null, (Object) args);
            return 0;
        } catch (InvocationTargetException thrown) {
            thrown.getCause().printStackTrace();
            return 1;
        } catch (ReflectiveOperationException missing) {
            missing.printStackTrace();
            return 1;
        }
    }
}
