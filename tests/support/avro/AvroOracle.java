import com.fasterxml.jackson.databind.JsonNode;
import com.fasterxml.jackson.databind.ObjectMapper;
import com.fasterxml.jackson.databind.node.ArrayNode;
import com.fasterxml.jackson.databind.node.ObjectNode;
import java.io.BufferedReader;
import java.io.IOException;
import java.io.InputStreamReader;
import java.io.PrintStream;
import java.nio.charset.StandardCharsets;
import java.util.ArrayList;
import java.util.List;
import org.apache.avro.AvroRuntimeException;
import org.apache.avro.NameValidator;
import org.apache.avro.Schema;
import org.apache.avro.SchemaCompatibility;

/**
 * Prints what Java Avro makes of pairs of schemas, for tests/cluster/schemas/avro_oracles_test.py.
 *
 * <p>Each line of the input is {"imports": [TEXT...], "reader": TEXT, "writer": TEXT}, and is answered by one line.
 */
public class AvroOracle {
    /** After an error, `schema` is null. */
    record Parsed(Schema schema, List<Schema> imports, String error) {}

    /** Confluent parses a new schema strictly, and a stored or imported one leniently. */
    static Parsed parse(JsonNode request, String side, boolean strict) {
        Schema.Parser parser = new Schema.Parser(strict ? NameValidator.STRICT_VALIDATOR : NameValidator.NO_VALIDATION);
        List<Schema> imports = new ArrayList<>();
        parser.setValidateDefaults(strict);
        try {
            request.get("imports").forEach(text -> imports.add(parser.parse(text.asText())));
            Schema schema = parser.parse(request.get(side).asText());
            return parser.getTypes().values().stream().allMatch(AvroOracle::hasValidNames)
                    ? new Parsed(schema, imports, null) : new Parsed(null, imports, "a name is invalid");
        } catch (RuntimeException e) {
            return new Parsed(null, imports, e.toString());
        }
    }

    static boolean hasValidNames(Schema named) {
        List<String> names = new ArrayList<>(List.of(named.getName()));
        if (named.getType() == Schema.Type.ENUM) {
            names.addAll(named.getEnumSymbols());
        } else if (named.getType() == Schema.Type.RECORD) {
            named.getFields().forEach(field -> names.add(field.name()));
        }
        return names.stream().allMatch(name -> NameValidator.UTF_VALIDATOR.validate(name).isOK());
    }

    @SuppressWarnings("deprecation")
    static Schema describe(JsonNode request, String side, ObjectNode response) {
        Parsed parsed = parse(request, side, false);
        if (parsed.schema == null) {
            response.putNull(side).put(side + "_error", parsed.error);
            return null;
        }
        response.putObject(side).put("stored", parsed.schema.toString(parsed.imports, false))
                .put("resolved", parsed.schema.toString()).put("flawed", parse(request, side, true).schema == null);
        return parsed.schema;
    }

    public static void main(String[] args) throws IOException {
        ObjectMapper json = new ObjectMapper();
        BufferedReader in = new BufferedReader(new InputStreamReader(System.in, StandardCharsets.UTF_8));
        PrintStream out = new PrintStream(System.out, true, StandardCharsets.UTF_8);
        for (String line = in.readLine(); line != null; line = in.readLine()) {
            JsonNode request = json.readTree(line);
            ObjectNode response = json.createObjectNode();
            Schema reader = describe(request, "reader", response);
            Schema writer = describe(request, "writer", response);
            ArrayNode faults = response.putArray("faults");
            try {
                if (reader != null && writer != null) {
                    SchemaCompatibility.checkReaderWriterCompatibility(reader, writer).getResult()
                            .getIncompatibilities().forEach(fault -> faults.add(fault.getType().name()));
                }
            } catch (AvroRuntimeException e) {
                if (!e.getMessage().contains("matches multiple fields")) {
                    throw e;
                }
                faults.add("AMBIGUOUS_FIELD_ALIAS");
            }
            out.println(json.writeValueAsString(response));
        }
    }
}
