package main

import (
	"encoding/json"
	"hash/fnv"
	"reflect"
	"slices"
)

var leafExamples = map[string]string{
	"Quantity": `"1500m"`, "IntOrString": `"25%"`, "Time": `"2020-01-02T03:04:05Z"`, "MicroTime": `"2020-01-02T03:04:05.000006Z"`,
	"Duration": `"1m30s"`, "RawExtension": `{"type":"string"}`, "FieldsV1": `{"f:metadata":{}}`,
}

// Returns a value in which every field is set. Texts and numbers follow from the field's name, so swapped fields show.
func filled(goType reflect.Type) reflect.Value {
	value := reflect.New(goType).Elem()
	fill(value, "", nil)
	return value
}

func fill(value reflect.Value, name string, parents []reflect.Type) {
	goType := value.Type()
	switch value.Kind() {
	case reflect.String:
		value.SetString(name)
	case reflect.Bool:
		value.SetBool(true)
	case reflect.Int32, reflect.Int64:
		value.SetInt(numberFor(name))
	case reflect.Uint8:
		value.SetUint(uint64(numberFor(name) % 256))
	case reflect.Float64:
		value.SetFloat(float64(numberFor(name)) + 0.5)
	case reflect.Pointer:
		value.Set(reflect.New(goType.Elem()))
		fill(value.Elem(), name, parents)
	case reflect.Slice:
		value.Set(reflect.MakeSlice(goType, 1, 1))
		fill(value.Index(0), name, parents)
	case reflect.Map:
		member := reflect.New(goType.Elem()).Elem()
		fill(member, name, parents)
		value.Set(reflect.MakeMap(goType))
		value.SetMapIndex(reflect.ValueOf("key").Convert(goType.Key()), member)
	case reflect.Struct:
		if leaf, ok := leaves[goType.Name()]; ok {
			must(json.Unmarshal([]byte(leafExamples[leaf]), value.Addr().Interface()))
			return
		}
		// A schema contains schemas. The type of an embedded object is not in protobuf.
		if slices.Contains(parents, goType) || goType.Name() == "TypeMeta" {
			return
		}
		for member := range goType.Fields() {
			if member.IsExported() {
				fill(value.FieldByIndex(member.Index), member.Name, append(parents, goType))
			}
		}
	}
}

func numberFor(name string) int64 {
	hash := fnv.New32a()
	hash.Write([]byte(name))
	return int64(hash.Sum32()%10000) + 1
}
