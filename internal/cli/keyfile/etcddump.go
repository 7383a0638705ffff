package keyfile

import (
	"encoding/json/jsontext"
	"errors"
	"fmt"
	"strings"

	"holdfast/internal/lib/lazy"
	"holdfast/internal/lib/shell"
)

// loadAsWritten is the advice for a dump of etcdctl that somebody has made readable.
const loadAsWritten = "load the file as etcdctl wrote it, with keys and values in base64"

// etcdResponse is the output of "etcdctl get -w json", or of "del --prev-kv".
type etcdResponse struct {
	Header         etcdHeader
	Kvs, PrevKvs   entryList[etcdEntry]
	More           bool
	Count, Deleted number
}

// etcdEntry is one key of a response. etcd leaves out an empty value.
type etcdEntry struct {
	Key                                         string // in base64
	Value                                       base64Value
	CreateRevision, ModRevision, Version, Lease number
}

// etcdDump collects the entries of a response.
type etcdDump struct {
	*dump
	leased   int
	readable int // keys that may have been names, such as /app/key, which is valid base64 by chance
	hasValue bool
}

func readEtcdResponse(d *dump) error {
	e := &etcdDump{dump: d}
	lists := map[string]bool{}
	list := func(name string) entryList[etcdEntry] {
		return entryList[etcdEntry]{func(entry *etcdEntry) error {
			if lists[name] = true; len(lists) > 1 {
				return fmt.Errorf(`%q is a second list: move all entries into one list "kvs", and remove the other`,
					name)
			}
			return e.add(entry)
		}}
	}
	response := etcdResponse{Kvs: list("kvs"), PrevKvs: list("prev_kvs")}
	if err := d.decode(&response); err != nil {
		return err
	}
	if response.More {
		d.warn("the file was written with --limit, and lacks some keys of its range.")
	}
	return e.finish()
}

func readEtcdList(d *dump) error {
	e := &etcdDump{dump: d}
	if err := d.decode(&entryList[etcdEntry]{e.add}); err != nil {
		return err
	}
	return e.finish()
}

func (d *etcdDump) add(e *etcdEntry) error {
	if !e.ModRevision.present { // somebody has added it, and may not know that a key is base64
		return errors.New(`an entry lacks "mod_revision": add "mod_revision": 1, and write its key in base64`)
	}
	value, err := e.Value.decode()
	if err != nil {
		return aboutKey(e.Key, err)
	}
	key, err := decodeBase64(e.Key)
	if err != nil {
		return aboutKey(e.Key, errors.New("it is not in base64: "+loadAsWritten))
	}
	d.entries++
	d.hasValue = d.hasValue || value != ""
	if !IsText(key) && !strings.ContainsAny(e.Key, "+=") {
		d.readable++
	}
	if e.Lease.isSet {
		d.leased++
		return nil
	}
	return aboutKey(key, d.set(key, value))
}

// finish judges the file as a whole.
func (d *etcdDump) finish() error {
	if d.entries > 0 && d.readable == d.entries {
		return fmt.Errorf(`its keys seem to be decoded already: %s. If the keys are really binary, write the `+
			`file with "holdfast export"`, loadAsWritten)
	}
	if d.leased > 0 {
		d.warn("left out %s with a lease, because such keys would never expire.", shell.Count(d.leased, "key"))
	}
	d.MayBeKeysOnly = !d.hasValue && len(d.Entries) > 0
	return nil
}

// etcdHeader takes any field that a later etcd may add, but no keys or values, which would not be loaded.
type etcdHeader struct{}

var (
	// fieldName matches the names that protobuf allows.
	fieldName = lazy.Regexp(`^[A-Za-z_]\w*$`)
	// entryName matches the names of an entry's content, and of the lists of entries.
	entryName = lazy.Regexp(`(?i)^(keys?|values?|(prev_?)?kvs?)$`)
)

// UnmarshalJSONFrom implements json.UnmarshalerFrom.
func (*etcdHeader) UnmarshalJSONFrom(r *jsontext.Decoder) error {
	for outside := r.StackDepth(); ; {
		token, err := r.ReadToken()
		if err != nil || r.StackDepth() == outside {
			return err
		}
		parent, tokens := r.StackIndex(r.StackDepth())
		if isName := parent == '{' && tokens%2 == 1; !isName {
			continue
		}
		if name := token.String(); entryName().MatchString(name) || !fieldName().MatchString(name) {
			return fmt.Errorf(`%q has no place in "header": move any keys into the list "kvs"`, name)
		}
	}
}
