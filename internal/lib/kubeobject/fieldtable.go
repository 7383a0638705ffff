package kubeobject

import (
	_ "embed"
	"strconv"
	"strings"
	"sync"

	"google.golang.org/protobuf/encoding/protowire"
)

// typesText has three kinds of lines:
//
//	kind apps/v1 Deployment apps/v1.Deployment   the type of the objects of a version and kind
//	type apps/v1.Deployment                      begins the fields of a type
//	2 spec apps/v1.DeploymentSpec                a field: number, name, type, and "omit" if an empty value is left out
//
// The name "." stands for a field whose own fields appear in its place. The name "=" stands for the only field of a
// type that is shown as a list. A type is string, bytes, int, bool, one of wellKnown, or one with a "type" line.
// It may have the prefix "[]" for a list or "{}" for a map from strings.
//
//go:embed types.txt
var typesText string

type field struct {
	name, typ string
	list      bool
	mapped    bool
	omitEmpty bool
}

type table struct {
	kinds map[[2]string]string // by version and kind
	types map[string]map[protowire.Number]field
}

var types = sync.OnceValue(func() table {
	t := table{map[[2]string]string{}, map[string]map[protowire.Number]field{}}
	var fields map[protowire.Number]field
	for line := range strings.Lines(typesText) {
		switch words := strings.Fields(line); words[0] {
		case "#":
		case "kind":
			t.kinds[[2]string{words[1], words[2]}] = words[3]
		case "type":
			fields = map[protowire.Number]field{}
			t.types[words[1]] = fields
		default:
			number, _ := strconv.Atoi(words[0])
			f := field{name: words[1], omitEmpty: len(words) > 3}
			f.typ, f.list = strings.CutPrefix(words[2], "[]")
			f.typ, f.mapped = strings.CutPrefix(f.typ, "{}")
			fields[protowire.Number(number)] = f
		}
	}
	return t
})
