// This program prints the manual's reference of fields, from the chart in the folder that its argument names.
package main

import (
	"fmt"
	"log"
	"maps"
	"os"
	"path/filepath"
	"slices"
	"strings"

	crd "k8s.io/apiextensions-apiserver/pkg/apis/apiextensions/v1"
	"sigs.k8s.io/yaml"
)

const introduction = `# Fields of the operator

<!-- Generated from broker/operator/api and the chart's values: run ./dev operator generate -->

The API server refuses a value outside these limits. It also refuses an unsafe edit, and says why. The
[guide](../deploy/kubernetes-operator.md) shows the fields in use.
`

// The page does not list what is inside these fields, because Kubernetes documents them.
var opaque = []string{"conditions", "imagePullSecrets", "securityContext", "tolerations", "topologySpreadConstraints"}

func main() {
	if len(os.Args) != 2 {
		log.Fatal("usage: reference CHART")
	}
	fmt.Print(introduction)
	for _, plural := range []string{"fluxmqclusters", "fluxmqtopics", "fluxmqusers"} {
		var definition crd.CustomResourceDefinition
		if err := yaml.Unmarshal(readFromChart("crds/fluxmq.io_"+plural+".yaml"), &definition); err != nil {
			log.Fatal(err)
		}
		printResource(definition.Spec)
	}
	fmt.Printf("\n## Values of the operator's chart\n\n```yaml\n%s```\n", readFromChart("values.yaml"))
}

func readFromChart(name string) []byte {
	content, err := os.ReadFile(filepath.Join(os.Args[1], name))
	if err != nil {
		log.Fatal(err)
	}
	return content
}

func printResource(resource crd.CustomResourceDefinitionSpec) {
	root := resource.Versions[0].Schema.OpenAPIV3Schema
	fmt.Printf("\n## %s\n\n%s\n", resource.Names.Kind, root.Description)
	for _, part := range []string{"spec", "status"} {
		fmt.Print("\n| Field | Type | Default | Description |\n| --- | --- | --- | --- |\n")
		printFields(part, root.Properties[part])
	}
}

func printFields(path string, object crd.JSONSchemaProps) {
	if object.Items != nil {
		path, object = path+"[]", *object.Items.Schema
	}
	for _, name := range slices.Sorted(maps.Keys(object.Properties)) {
		field := object.Properties[name]
		required := strings.HasPrefix(path, "spec") && slices.Contains(object.Required, name)
		description := strings.Join(strings.Fields(field.Description), " ")
		fmt.Printf("| `%s.%s` | %s | %s | %s |\n", path, name, typeOf(field), defaultOf(field, required), description)
		if !slices.Contains(opaque, name) && path != "spec.networkPolicy" {
			printFields(path+"."+name, field)
		}
	}
}

func defaultOf(field crd.JSONSchemaProps, required bool) string {
	switch {
	case required:
		return "required"
	case field.Default == nil || field.Type == "object":
		return ""
	}
	return "`" + string(field.Default.Raw) + "`"
}

func typeOf(field crd.JSONSchemaProps) string {
	switch {
	case field.Items != nil:
		return "list" + atMost(field.MaxItems, "items") + " of " + typeOf(*field.Items.Schema)
	case field.AdditionalProperties != nil:
		return "map" + atMost(field.MaxProperties, "keys") + " of " + typeOf(*field.AdditionalProperties.Schema)
	case field.XIntOrString:
		return "quantity"
	case field.Enum != nil:
		var values []string
		for _, value := range field.Enum {
			values = append(values, strings.ReplaceAll(string(value.Raw), `"`, "`"))
		}
		return strings.Join(values, ", ")
	case field.Minimum != nil && field.Maximum != nil:
		return fmt.Sprintf("%.0f to %.0f", *field.Minimum, *field.Maximum)
	case field.Minimum != nil:
		return fmt.Sprintf("%.0f or more", *field.Minimum)
	}
	return field.Type + atMost(field.MaxLength, "characters")
}

func atMost(limit *int64, unit string) string {
	if limit == nil {
		return ""
	}
	return fmt.Sprintf(" (up to %d %s)", *limit, unit)
}
