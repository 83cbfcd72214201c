package zoolog.junit;

import com.google.gson.JsonObject;
import com.google.gson.JsonParser;
import java.io.BufferedReader;
import java.io.IOException;
import java.io.PrintWriter;
import java.nio.charset.StandardCharsets;
import java.util.ArrayDeque;
import java.util.Deque;
import java.util.List;
import java.util.concurrent.TimeUnit;

/** The process of {@code zoolog dev --temporary}, which reads commands and writes responses as lines of JSON. */
final class ServerProcess {
    private static final long STOP_SECONDS = 30;
    /** How many of the server's last log lines an error repeats. */
    private static final int LOG_LINES = 20;

    private final Process process;
    private final PrintWriter commands;
    private final BufferedReader responses;
    private final Deque<String> log = new ArrayDeque<>();
    private final Thread logger = new Thread(this::forwardLog, "zoolog-log");
    private volatile boolean isStopped;

    ServerProcess(List<String> command) {
        try {
            process = new ProcessBuilder(command).start();
        } catch (IOException error) {
            throw new ZoologException("cannot start " + command.get(0) + ": " + error.getMessage(), error);
        }
        // It ignores write errors. If the server has exited, the next read reports why.
        commands = new PrintWriter(process.getOutputStream(), true, StandardCharsets.UTF_8);
        responses = process.inputReader(StandardCharsets.UTF_8);
        logger.setDaemon(true);
        logger.start();
    }

    JsonObject read() {
        try {
            String line = responses.readLine();
            if (line == null) {
                throw exitError(awaitExit());
            }
            return JsonParser.parseString(line).getAsJsonObject();
        } catch (IOException error) {
            throw new ZoologException("cannot read the response of zoolog", error);
        }
    }

    synchronized JsonObject send(String command, JsonObject fields) {
        if (isStopped) {
            throw new ZoologException("zoolog has been stopped");
        }
        fields.addProperty("command", command);
        commands.println(fields);
        JsonObject response = read();
        if (response.has("error")) {
            throw new ZoologException(command + ": " + response.get("error").getAsString());
        }
        return response;
    }

    void stop() {
        if (!isStopped) {
            // The server does not read its input during a command. Unlike the process, the handle keeps the pipes open.
            process.toHandle().destroy();
            int status = awaitExit();
            if (status != 0) {
                throw exitError(status);
            }
        }
    }

    private int awaitExit() {
        isStopped = true;
        commands.close();
        try {
            if (!process.waitFor(STOP_SECONDS, TimeUnit.SECONDS)) {
                process.destroyForcibly();
            }
            logger.join(TimeUnit.SECONDS.toMillis(STOP_SECONDS));
            return process.waitFor();
        } catch (InterruptedException error) {
            Thread.currentThread().interrupt();
            throw new ZoologException("interrupted while zoolog was stopping", error);
        }
    }

    private ZoologException exitError(int status) {
        synchronized (log) {
            return new ZoologException(("zoolog exited with status " + status + "\n" + String.join("\n", log)).strip());
        }
    }

    /** An inherited stream would bypass the test runner's capture of the output. */
    private void forwardLog() {
        process.errorReader(StandardCharsets.UTF_8).lines().forEach(line -> {
            System.err.println(line);
            synchronized (log) {
                if (log.size() == LOG_LINES) {
                    log.removeFirst();
                }
                log.addLast(line);
            }
        });
    }
}
