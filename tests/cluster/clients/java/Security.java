import com.fasterxml.jackson.databind.ObjectMapper;
import java.io.File;
import java.io.IOException;
import java.io.UncheckedIOException;
import java.util.HashMap;
import java.util.Map;

/** The TLS and SASL settings in the file that MATRIX_SECURITY names (see secure_test.py). */
final class Security {
    private Security() {
    }

    static Map<String, Object> with(Map<String, Object> config) {
        Map<String, Object> all = new HashMap<>(config);
        String path = System.getenv("MATRIX_SECURITY");
        if (path == null) {
            return all;
        }
        try {
            var settings = new ObjectMapper().readTree(new File(path)).get("java");
            settings.fieldNames().forEachRemaining(key -> all.put(key, settings.get(key).asText()));
        } catch (IOException error) {
            throw new UncheckedIOException(error);
        }
        return all;
    }
}
