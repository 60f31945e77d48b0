// Package private checks that a library still has the private fields that brokerd uses. A program that
// imports node/brokertest chooses the versions of those libraries in its own go.mod, and must get an
// error instead of a panic. README.md in this folder lists the uses.
package private

import (
	"fmt"
	"reflect"
	"strings"
)

// Field returns the field of Struct at a path such as "a.b", which may lead through pointers and the
// values of maps. It fails unless the field has the type Want.
func Field[Struct, Want any](path string) (reflect.StructField, error) {
	root := reflect.TypeFor[Struct]()
	f := reflect.StructField{Type: root}
	found := true
	for name := range strings.SplitSeq(path, ".") {
		of := f.Type
		for of.Kind() == reflect.Pointer || of.Kind() == reflect.Map {
			of = of.Elem()
		}
		found = of.Kind() == reflect.Struct
		if found {
			f, found = of.FieldByName(name)
		}
		if !found {
			break
		}
	}
	if !found || f.Type != reflect.TypeFor[Want]() {
		return f, fmt.Errorf("this program's version of %s does not fit brokerd, because %s.%s is missing or is no %v: "+
			"replace it in go.mod with the version that brokerd requires", root.PkgPath(), root.Name(), path, reflect.TypeFor[Want]())
	}
	return f, nil
}

// Check is Field for a caller that looks the field up by itself.
func Check[Struct, Want any](path string) error {
	_, err := Field[Struct, Want](path)
	return err
}
