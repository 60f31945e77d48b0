package standby

import (
	"fmt"
	"os"
	"reflect"
	"strings"
	"testing"
)

// fieldsOf adds the fields that gob and JSON reach from t, with their kinds.
func fieldsOf(t reflect.Type, to map[string]bool) {
	switch t.Kind() {
	case reflect.Map:
		fieldsOf(t.Key(), to)
		fieldsOf(t.Elem(), to)
	case reflect.Pointer, reflect.Slice:
		fieldsOf(t.Elem(), to)
	case reflect.Struct:
		for f := range t.Fields() {
			if f.IsExported() {
				to[fmt.Sprintf("%s.%s:%s", t, f.Name, f.Type.Kind())] = true
				fieldsOf(f.Type, to)
			}
		}
	}
}

// Another release would read a renamed field as zero, without an error.
func TestFieldsKeepTheirNames(t *testing.T) {
	t.Parallel()
	have := map[string]bool{}
	for _, v := range []any{request{}, reply{}, spec{}} {
		fieldsOf(reflect.TypeOf(v), have)
	}
	known, err := os.ReadFile("testdata/fields.txt")
	if err != nil {
		t.Fatal(err)
	}
	for field := range strings.FieldsSeq(string(known)) {
		if !have[field] {
			t.Errorf("earlier releases send or store %s", field)
		}
		delete(have, field)
	}
	for field := range have {
		t.Errorf("add to testdata/fields.txt: %s", field)
	}
}
