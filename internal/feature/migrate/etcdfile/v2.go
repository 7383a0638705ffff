package etcdfile

import (
	"encoding/json"
	"maps"
	"strings"
)

// v2Keys are the paths of the keys that clients have written with the API v2, which etcd had up to 3.5. They are in the
// Raft snapshots and the log, and never in the backend. Holdfast does not import them, and only says so.
type v2Keys map[string]bool

// v2Clients begins the paths of clients' keys. Those of etcd's own records begin with /0/.
const v2Clients = "/1/"

// v2Node is a key or a directory in the data of a Raft snapshot.
type v2Node struct {
	Path     string
	Children map[string]*v2Node // nil for a key
}

// readV2Keys returns the keys in the data of a Raft snapshot.
func readV2Keys(data []byte) v2Keys {
	var tree struct{ Root *v2Node }
	_ = json.Unmarshal(data, &tree) // other data has no keys
	keys := v2Keys{}
	keys.add(tree.Root)
	return keys
}

func (k v2Keys) add(n *v2Node) {
	if n == nil {
		return
	}
	if n.Children == nil && strings.HasPrefix(n.Path, v2Clients) {
		k[n.Path] = true
	}
	for _, child := range n.Children {
		k.add(child)
	}
}

// apply updates the set of keys with a log entry, if that is a request of etcd's API v2. Such a request has its method in field 2
// and its path in field 3, or is itself wrapped in field 2. apply ignores conditions and TTLs, so it may keep a key that etcd has
// not.
func (k v2Keys) apply(request []byte) {
	var method, path []byte
	whole := scanFields(request, nil, &method, &path)
	switch key := string(path); {
	case !whole || method == nil:
	case path == nil: // field 2 is the wrapped request
		k.apply(method)
	case !strings.HasPrefix(key, v2Clients):
	case string(method) == "PUT" || string(method) == "POST":
		k[key] = true
	case string(method) == "DELETE":
		maps.DeleteFunc(k, func(have string, _ bool) bool { return have == key || strings.HasPrefix(have, key+"/") })
	}
}
