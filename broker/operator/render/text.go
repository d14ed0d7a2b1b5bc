package render

import (
	"fmt"
	"maps"
	"slices"
	"strings"
	"unicode/utf16"
)

// properties are the keys of a file in Java's syntax.
type properties map[string]string

// String writes one line for each key, whatever the keys and values contain.
func (p properties) String() string {
	var file strings.Builder
	for _, key := range slices.Sorted(maps.Keys(p)) {
		fmt.Fprintf(&file, "%s=%s\n", escape(key, " =:#!"), escape(p[key], ""))
	}
	return file.String()
}

// escape writes ASCII, because Java's clients read a file as Latin-1 and a node reads it as UTF-8.
func escape(text, special string) string {
	var out strings.Builder
	for i, c := range text {
		switch {
		case c == '\n':
			out.WriteString(`\n`)
		case c < ' ' || c > '~':
			for _, unit := range utf16.AppendRune(nil, c) {
				fmt.Fprintf(&out, `\u%04x`, unit)
			}
		case c == '\\' || strings.ContainsRune(special, c) || (c == ' ' && i == 0):
			out.WriteString(`\` + string(c))
		default:
			out.WriteRune(c)
		}
	}
	return out.String()
}

// literal keeps the kubelet from expanding $(NAME) in an argument or a variable.
func literal(text string) string { return strings.ReplaceAll(text, "$", "$$") }

var jaasEscaper = strings.NewReplacer(`\`, `\\`, `"`, `\"`, "\n", `\n`, "\r", `\r`)

// JAASConfig is the value of sasl.jaas.config for a SCRAM user.
func JAASConfig(user, password string) string {
	return fmt.Sprintf(`org.apache.kafka.common.security.scram.ScramLoginModule required username="%s" password="%s";`,
		jaasEscaper.Replace(user), jaasEscaper.Replace(password))
}
