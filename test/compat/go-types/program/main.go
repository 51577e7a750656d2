// Prints what Kubernetes' Go types say of themselves, as JSON: kinds, fields, and an object of each kind with every field
// set. ../ask.ts builds it against one version of the libraries, and adds go.mod and the list of packages, `groups`.
package main

import (
	"bytes"
	"encoding/json"
	"fmt"
	"os"
	"reflect"
	"strconv"
	"strings"

	"k8s.io/apimachinery/pkg/runtime"
	"k8s.io/apimachinery/pkg/runtime/serializer/protobuf"
)

type field struct {
	Name          string `json:"name"`
	Number        int    `json:"number"`
	Type          string `json:"type"`
	Shape         string `json:"shape"`
	OmitEmpty     bool   `json:"omitEmpty,omitempty"`
	OmitZero      bool   `json:"omitZero,omitempty"`
	Pointer       bool   `json:"pointer,omitempty"`
	PatchStrategy string `json:"patchStrategy,omitempty"`
	MergeKey      string `json:"mergeKey,omitempty"`
	Doc           string `json:"doc,omitempty"`
}

type kind struct {
	APIVersion string          `json:"apiVersion"`
	Kind       string          `json:"kind"`
	Type       string          `json:"type"`
	JSON       json.RawMessage `json:"json"`
	Protobuf   []byte          `json:"protobuf"`
}

var structs = map[string][]field{}

// Structs that are one value in JSON.
var leaves = map[string]string{
	"Quantity": "Quantity", "IntOrString": "IntOrString", "Time": "Time", "MicroTime": "MicroTime", "Duration": "Duration",
	"RawExtension": "RawExtension", "FieldsV1": "FieldsV1", "JSON": "RawExtension", "JSONSchemaPropsOrArray": "RawExtension",
	"JSONSchemaPropsOrBool": "RawExtension", "JSONSchemaPropsOrStringArray": "RawExtension",
}

func main() {
	types := runtime.NewScheme()
	for _, add := range groups {
		must(add(types))
	}
	if len(os.Args) > 1 && os.Args[1] == "decode" {
		decodeInput(types)
		return
	}
	kinds := []kind{}
	for gvk, goType := range types.AllKnownTypes() {
		if gvk.Version == runtime.APIVersionInternal {
			continue
		}
		name := describe(goType)
		// Options and Status are registered in every group.
		if strings.Contains(goType.PkgPath(), "apimachinery") {
			continue
		}
		object := filled(goType).Addr().Interface().(runtime.Object)
		object.GetObjectKind().SetGroupVersionKind(gvk)
		text, err := json.Marshal(object)
		must(err)
		var binary bytes.Buffer
		must(protobuf.NewSerializer(types, types).Encode(object, &binary))
		kinds = append(kinds, kind{gvk.GroupVersion().String(), gvk.Kind, name, text, binary.Bytes()})
	}
	must(json.NewEncoder(os.Stdout).Encode(map[string]any{"kinds": kinds, "structs": structs}))
}

// Reads a list of objects in protobuf, and prints them as JSON.
func decodeInput(types *runtime.Scheme) {
	var encoded [][]byte
	must(json.NewDecoder(os.Stdin).Decode(&encoded))
	objects := []runtime.Object{}
	for _, one := range encoded {
		object, gvk, err := protobuf.NewSerializer(types, types).Decode(one, nil, nil)
		must(err)
		object.GetObjectKind().SetGroupVersionKind(*gvk)
		objects = append(objects, object)
	}
	must(json.NewEncoder(os.Stdout).Encode(objects))
}

// Returns the name that OpenAPI has for a type, and adds it to structs with all that it is made of.
func describe(goType reflect.Type) string {
	switch goType.Kind() {
	case reflect.String, reflect.Int32, reflect.Int64:
		return goType.Kind().String()
	case reflect.Bool:
		return "boolean"
	case reflect.Float64:
		return "double"
	case reflect.Slice:
		return "bytes"
	}
	if leaf, ok := leaves[goType.Name()]; ok {
		return leaf
	}
	name := strings.ReplaceAll(strings.Replace(goType.PkgPath(), "k8s.io", "io.k8s", 1), "/", ".") + "." + goType.Name()
	// A type keeps its name when it moves to another module, as those of CRDs did. A struct that has no such method of its
	// own may have that of an embedded one.
	if model, ok := reflect.New(goType).Interface().(interface{ OpenAPIModelName() string }); ok && strings.HasSuffix(model.OpenAPIModelName(), "."+goType.Name()) {
		name = model.OpenAPIModelName()
	}
	if _, ok := structs[name]; ok {
		return name
	}
	structs[name] = nil
	docs := map[string]string{}
	if documented, ok := reflect.New(goType).Interface().(interface{ SwaggerDoc() map[string]string }); ok {
		docs = documented.SwaggerDoc()
	}
	fields := []field{}
	for member := range goType.Fields() {
		if member.IsExported() && member.Tag.Get("json") != "-" {
			one := describeField(member)
			one.Doc = docs[one.Name]
			fields = append(fields, one)
		}
	}
	structs[name] = fields
	return name
}

func describeField(member reflect.StructField) field {
	name, options, _ := strings.Cut(member.Tag.Get("json"), ",")
	one := field{
		Name:          name,
		Shape:         "single",
		OmitEmpty:     strings.Contains(options, "omitempty"),
		OmitZero:      strings.Contains(options, "omitzero"),
		PatchStrategy: member.Tag.Get("patchStrategy"),
		MergeKey:      member.Tag.Get("patchMergeKey"),
	}
	if tag := strings.Split(member.Tag.Get("protobuf"), ","); len(tag) > 1 {
		one.Number, _ = strconv.Atoi(tag[1])
	}
	goType := member.Type
	if goType.Kind() == reflect.Pointer {
		one.Pointer, goType = true, goType.Elem()
	}
	switch {
	case goType.Kind() == reflect.Map && isList(goType.Elem()):
		one.Shape, goType = "mapOfLists", goType.Elem().Elem()
	case goType.Kind() == reflect.Map:
		one.Shape, goType = "map", goType.Elem()
	case isList(goType):
		one.Shape, goType = "list", goType.Elem()
	}
	if goType.Kind() == reflect.Pointer {
		goType = goType.Elem()
	}
	one.Type = describe(goType)
	return one
}

func isList(goType reflect.Type) bool {
	return goType.Kind() == reflect.Slice && goType.Elem().Kind() != reflect.Uint8
}

func must(err error) {
	if err != nil {
		fmt.Fprintln(os.Stderr, err)
		os.Exit(2)
	}
}
