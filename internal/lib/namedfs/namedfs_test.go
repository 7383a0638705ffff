package namedfs

import (
	"errors"
	"io"
	"os"
	"reflect"
	"strings"
	"syscall"
	"testing"

	"github.com/cockroachdb/pebble/v2/vfs"
	"github.com/cockroachdb/pebble/v2/vfs/errorfs"
)

// failingClose is a file system whose files also fail in the methods that errorfs leaves out.
type failingClose struct{ vfs.FS }

func (fs failingClose) Create(name string, category vfs.DiskWriteCategory) (vfs.File, error) {
	f, err := fs.FS.Create(name, category)
	return closeFails{f}, err
}

type closeFails struct{ vfs.File }

func (closeFails) Close() error                { return syscall.EIO }
func (closeFails) Prefetch(int64, int64) error { return syscall.EIO }

// Every method of a file system and of a file that can fail names the file once, and keeps the cause. The methods come
// from the interfaces, so one that Pebble adds fails this test.
func TestEveryErrorNamesItsFile(t *testing.T) {
	const path = "the-file"
	var broken bool
	fs := New(failingClose{errorfs.Wrap(vfs.NewMem(), errorfs.InjectorFunc(func(errorfs.Op) error {
		if broken {
			return syscall.EIO
		}
		return nil
	}))})
	f, err := fs.Create(path, vfs.WriteCategoryUnspecified)
	if err != nil {
		t.Fatal(err)
	}
	broken = true
	for _, subject := range []reflect.Value{reflect.ValueOf(&fs).Elem(), reflect.ValueOf(&f).Elem()} {
		for i := range subject.NumMethod() {
			name, method := subject.Type().Method(i).Name, subject.Method(i)
			signature := method.Type()
			if signature.Out(signature.NumOut()-1) != reflect.TypeFor[error]() {
				continue
			}
			results := method.Call(argumentsFor(signature, path))
			err, _ := results[len(results)-1].Interface().(error)
			if !errors.Is(err, syscall.EIO) || strings.Count(err.Error(), path) != 1 {
				t.Errorf("%v.%s: %v", subject.Type(), name, err)
			}
		}
	}
}

// argumentsFor returns path for the first string, and zero values for the rest.
func argumentsFor(signature reflect.Type, path string) (arguments []reflect.Value) {
	count := signature.NumIn()
	if signature.IsVariadic() {
		count--
	}
	for i := range count {
		arguments = append(arguments, reflect.Zero(signature.In(i)))
	}
	if count > 0 && signature.In(0).Kind() == reflect.String {
		arguments[0] = reflect.ValueOf(path)
	}
	return arguments
}

// The errors that callers compare stay as they are.
func TestKnownErrorsStay(t *testing.T) {
	fs := New(vfs.NewMem())
	if _, err := fs.Open("missing"); !os.IsNotExist(err) || strings.Count(err.Error(), "missing") != 1 {
		t.Errorf("a missing file: %v", err)
	}
	if _, err := fs.Create("empty", vfs.WriteCategoryUnspecified); err != nil {
		t.Fatal(err)
	}
	f, err := fs.Open("empty")
	if err != nil {
		t.Fatal(err)
	}
	if content, err := io.ReadAll(f); err != nil || len(content) > 0 {
		t.Errorf("an empty file has %q: %v", content, err)
	}
}
