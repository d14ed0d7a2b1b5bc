# jsoncons, for JSON documents and JSON Schema.
