import java.io.FileInputStream;
import java.io.InputStream;
import java.security.KeyStore;
import java.security.cert.CertificateException;
import java.security.cert.CertificateFactory;
import java.security.cert.X509Certificate;
import javax.net.ssl.TrustManagerFactory;
import javax.net.ssl.X509TrustManager;

/** For each pair of a trust store and a chain in PEM, prints whether the default trust manager accepts a client and a server. */
public class Trust {
    interface Check {
        void run() throws CertificateException;
    }

    public static void main(String[] files) throws Exception {
        for (int index = 0; index < files.length; index += 2) {
            KeyStore store = KeyStore.getInstance("JKS");
            store.load(null, null);
            for (X509Certificate anchor : read(files[index])) {
                store.setCertificateEntry("anchor" + store.size(), anchor);
            }
            TrustManagerFactory factory = TrustManagerFactory.getInstance(TrustManagerFactory.getDefaultAlgorithm());
            factory.init(store);
            X509TrustManager manager = (X509TrustManager) factory.getTrustManagers()[0];
            String chain = files[index + 1];
            // UNKNOWN is the key exchange that the JDK passes for TLS 1.3.
            System.out.println(accepts(() -> manager.checkClientTrusted(read(chain), "EC")) + " "
                + accepts(() -> manager.checkServerTrusted(read(chain), "UNKNOWN")));
        }
    }

    static boolean accepts(Check check) {
        try {
            check.run();
            return true;
        } catch (CertificateException rejected) {
            return false;
        }
    }

    static X509Certificate[] read(String file) throws CertificateException {
        try (InputStream input = new FileInputStream(file)) {
            return CertificateFactory.getInstance("X.509").generateCertificates(input).toArray(new X509Certificate[0]);
        } catch (java.io.IOException error) {
            throw new java.io.UncheckedIOException(error);
        }
    }
}
