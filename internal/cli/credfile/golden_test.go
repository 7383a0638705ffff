package credfile

import (
	"os"
	"reflect"
	"testing"
)

// Users keep the files of "tenant add --out", and their notebooks read the fields by name.
func TestGoldenFile(t *testing.T) {
	const path = "testdata/tenant.json"
	file := &File{Addresses: []string{"10.0.0.1:2379"}, TLS: true, User: "ada", Password: "hush", Prefix: "/ada/"}
	if got, err := Read(path); err != nil || !reflect.DeepEqual(got, file) {
		t.Errorf("the file gives %+v, %v", got, err)
	}
	want, err := os.ReadFile(path)
	if err != nil {
		t.Fatal(err)
	}
	if got, err := file.Encode(); err != nil || string(got) != string(want) {
		t.Errorf("it is written as\n%s%v", got, err)
	}
}
