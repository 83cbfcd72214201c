package zoolog.junit;

import java.io.IOException;
import java.io.InputStream;
import java.nio.file.FileAlreadyExistsException;
import java.nio.file.Files;
import java.nio.file.Path;
import java.nio.file.StandardCopyOption;
import java.nio.file.attribute.PosixFilePermissions;
import java.util.Optional;
import java.util.Properties;

/** Finds the binary. That of the jar is extracted once into the user's cache directory, under its checksum. */
final class Binary {
    private Binary() {
    }

    static synchronized Path find() {
        return variable("ZOOLOG_BIN").orElseGet(Binary::extract);
    }

    private static Optional<Path> variable(String name) {
        return Optional.ofNullable(System.getenv(name)).filter(value -> !value.isEmpty()).map(Path::of);
    }

    private static Path extract() {
        Path cache = variable("XDG_CACHE_HOME").orElse(Path.of(System.getProperty("user.home"), ".cache")).resolve("zoolog");
        try (InputStream description = resource("binary.properties")) {
            Properties properties = new Properties();
            properties.load(description);
            String platform = System.getProperty("os.name") + " " + System.getProperty("os.arch");
            if (!platform.equals(properties.getProperty("platform"))) {
                throw new ZoologException("this jar has the zoolog binary for " + properties.getProperty("platform")
                        + "; install the jar for " + platform + ", or set ZOOLOG_BIN");
            }
            Path binary = cache.resolve(properties.getProperty("sha256")).resolve("zoolog");
            if (!Files.isExecutable(binary)) {
                write(binary);
            }
            return binary;
        } catch (IOException error) {
            throw new ZoologException("cannot extract the zoolog binary into " + cache + "; set XDG_CACHE_HOME", error);
        }
    }

    /** The file appears atomically, because other JVMs may be extracting or starting it. */
    private static void write(Path binary) throws IOException {
        Path partial = Files.createTempFile(Files.createDirectories(binary.getParent()), "zoolog", ".partial");
        try (InputStream content = resource("zoolog")) {
            Files.copy(content, partial, StandardCopyOption.REPLACE_EXISTING);
            Files.setPosixFilePermissions(partial, PosixFilePermissions.fromString("rwxr-xr-x"));
            // Unlike a rename, a link never replaces a binary that is running and that restarts nodes from its own path.
            Files.createLink(binary, partial);
        } catch (FileAlreadyExistsException error) {
            if (!Files.isExecutable(binary)) {
                throw error;
            }
        } finally {
            Files.deleteIfExists(partial);
        }
    }

    private static InputStream resource(String name) {
        InputStream stream = Binary.class.getResourceAsStream(name);
        if (stream == null) {
            throw new ZoologException("the class path has no zoolog binary; set ZOOLOG_BIN");
        }
        return stream;
    }
}
