// Calls the schema registry with franz-go's pkg/sr. Its argument is the settings, as JSON.
package main

import (
	"context"
	"crypto/tls"
	"crypto/x509"
	"encoding/json"
	"errors"
	"fmt"
	"os"

	"github.com/twmb/franz-go/pkg/sr"
)

func must[T any](value T, err error) T {
	succeed(err)
	return value
}

func succeed(err error) {
	if err != nil {
		panic(err)
	}
}

func expect(found any, wanted string) {
	if fmt.Sprint(found) != wanted {
		panic(fmt.Sprintf("found %v, expected %s", found, wanted))
	}
}

func codeOf[T any](_ T, err error) int {
	var response *sr.ResponseError
	if !errors.As(err, &response) {
		panic(fmt.Sprintf("expected an error of the API, found %v", err))
	}
	return response.ErrorCode
}

func connect() *sr.Client {
	var s struct{ URL, CA, User, Password string }
	succeed(json.Unmarshal([]byte(os.Args[1]), &s))
	options := []sr.ClientOpt{sr.URLs(s.URL)}
	if s.CA != "" {
		roots := x509.NewCertPool()
		roots.AppendCertsFromPEM(must(os.ReadFile(s.CA)))
		options = append(options, sr.DialTLSConfig(&tls.Config{RootCAs: roots}), sr.BasicAuth(s.User, s.Password))
	}
	return must(sr.NewClient(options...))
}

// The subject gets `first`, refuses `broken`, and is then deleted.
func useSubject(ctx context.Context, cl *sr.Client, subject string, first sr.Schema, broken string) {
	created := must(cl.CreateSchema(ctx, subject, first))
	expect(must(cl.LookupSchema(ctx, subject, first)).ID, fmt.Sprint(created.ID))
	expect(must(cl.SchemaByID(ctx, created.ID)).Type, first.Type.String())
	expect(must(cl.SchemaByGUID(ctx, created.GUID)).Schema.Schema, created.Schema.Schema)
	expect(len(must(cl.SchemaIDsByGUID(ctx, created.GUID))), "1")
	expect(must(cl.SchemaTextByID(ctx, created.ID)), must(cl.SchemaTextByVersion(ctx, subject, -1)))
	expect(must(cl.SubjectsByID(ctx, created.ID)), "["+subject+"]")
	expect(must(cl.SchemaUsagesByID(ctx, created.ID))[0].Subject, subject)

	second := sr.Schema{Schema: broken, Type: first.Type}
	verdict := must(cl.CheckCompatibility(sr.WithParams(ctx, sr.Verbose), subject, -1, second))
	expect([]bool{verdict.Is, len(verdict.Messages) > 0}, "[false true]")
	expect(codeOf(cl.CreateSchema(ctx, subject, second)), "40901")
	succeed(cl.SetCompatibility(ctx, sr.SetCompatibility{Level: sr.CompatNone}, subject)[0].Err)
	expect(cl.Compatibility(ctx, subject)[0].Level, "NONE")
	expect(must(cl.CreateSchema(ctx, subject, second)).Version, "2")
	succeed(cl.ResetCompatibility(ctx, subject)[0].Err)
	expect(len(must(cl.Schemas(ctx, subject))), "2")

	succeed(cl.DeleteSchema(ctx, subject, 2, sr.SoftDelete))
	expect(must(cl.SubjectVersions(ctx, subject)), "[1]")
	expect(must(cl.SubjectVersions(sr.WithParams(ctx, sr.ShowDeleted), subject)), "[1 2]")
	expect(must(cl.DeleteSubject(ctx, subject, sr.SoftDelete)), "[1]")
	expect(must(cl.DeleteSubject(ctx, subject, sr.HardDelete)), "[1 2]")
	expect(codeOf(cl.SubjectVersions(ctx, subject)), "40401")
}

func useReferences(ctx context.Context, cl *sr.Client) {
	must(cl.CreateSchema(ctx, "go-color", sr.Schema{Schema: `{"type":"enum","name":"Color","symbols":["RED"]}`}))
	must(cl.CreateSchema(ctx, "go-colors", sr.Schema{Schema: `{"type":"array","items":"Color"}`,
		References: []sr.SchemaReference{{Name: "Color", Subject: "go-color", Version: 1}}}))
	expect(must(cl.SchemaReferences(ctx, "go-color", 1))[0].Subject, "go-colors")
	expect(codeOf(cl.DeleteSubject(ctx, "go-color", sr.SoftDelete)), "42206")
}

func useImportAndContexts(ctx context.Context, cl *sr.Client) {
	succeed(cl.SetMode(ctx, sr.ModeImport, "go-moved")[0].Err)
	expect(cl.Mode(ctx, "go-moved")[0].Mode, "IMPORT")
	moved := must(cl.CreateSchemaWithIDAndVersion(ctx, "go-moved", sr.Schema{Schema: `"float"`}, 5000, 3))
	expect([]int{moved.ID, moved.Version}, "[5000 3]")
	succeed(cl.ResetMode(ctx, "go-moved")[0].Err)
	expect(must(cl.RegisterSchema(ctx, ":.staging:go", sr.Schema{Schema: `"float"`}, -1, -1)), "1")
	expect(must(cl.Contexts(ctx)), "[. .staging]")
	expect(len(must(cl.AllSchemas(ctx))) >= 3, "true")
}

func main() {
	ctx, cl := context.Background(), connect()
	expect(len(must(cl.SupportedTypes(ctx))), "3")
	useSubject(ctx, cl, "go/avro+value", sr.Schema{Schema: `{"type": "bytes"}`}, `"int"`)
	useSubject(ctx, cl, "go-json", sr.Schema{Schema: `{"type": "string"}`, Type: sr.TypeJSON}, `{"type":"integer"}`)
	useSubject(ctx, cl, "go-protobuf", sr.Schema{Schema: `syntax = "proto3"; message M { int32 a = 1; }`,
		Type: sr.TypeProtobuf}, `syntax = "proto3"; message M { string a = 1; }`)
	useReferences(ctx, cl)
	useImportAndContexts(ctx, cl)
}
