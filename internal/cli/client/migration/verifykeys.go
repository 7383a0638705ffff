package migration

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strings"

	"github.com/spf13/cobra"
	"go.etcd.io/etcd/api/v3/mvccpb"
	"go.etcd.io/etcd/api/v3/v3rpc/rpctypes"
	clientv3 "go.etcd.io/etcd/client/v3"

	"holdfast/internal/cli/connect"
	"holdfast/internal/lib/shell"
)

// verifyReport is the result of verify.
type verifyReport struct {
	Equal       bool         `json:"equal"`
	Revision    int64        `json:"revision"`
	Latest      [2]int64     `json:"latest"`         // revisions of this cluster and the other at the beginning
	Keys        int64        `json:"keys"`           // number of keys in this cluster at the revision
	Hash        string       `json:"hash,omitempty"` // of both clusters, if the hashes were equal
	Total       int          `json:"total"`          // number of differences
	Differences []difference `json:"differences"`    // the first ones
	// NotCompared lists what could not be compared, with the reasons.
	NotCompared []string `json:"notCompared,omitempty"`
}

type difference struct {
	Kind string `json:"kind"` // key, lease, user or role
	Name string `json:"name"`
	What string `json:"what"`
}

func (r *verifyReport) print(cmd *cobra.Command) error {
	var b strings.Builder
	for _, d := range r.Differences {
		fmt.Fprintf(&b, "%s %s: %s\n", d.Kind, shell.Text(d.Name), shell.Text(d.What))
	}
	if more := r.Total - len(r.Differences); more > 0 {
		fmt.Fprintf(&b, "and %s more\n", shell.Count(more, "difference"))
	}
	for _, line := range r.NotCompared {
		fmt.Fprintf(&b, "Not compared: %s\n", line)
	}
	switch {
	case r.Equal && r.Hash != "":
		fmt.Fprintf(&b, "Both clusters hold the same at revision %d: %s, hash %s.\n", r.Revision, shell.Count(r.Keys, "key"), r.Hash)
	case r.Equal:
		fmt.Fprintf(&b, "Both clusters hold the same at revision %d: %s, compared one by one.\n", r.Revision, shell.Count(r.Keys, "key"))
	}
	if r.Latest[0] != r.Latest[1] {
		fmt.Fprintf(&b, "This cluster is at revision %d, the other at %d.\n", r.Latest[0], r.Latest[1])
	}
	_, err := fmt.Fprint(cmd.OutOrStdout(), b.String())
	return err
}

func (v *verification) addDifference(kind, name, what string) {
	v.report.Total++
	if len(v.report.Differences) < v.limit {
		v.report.Differences = append(v.report.Differences, difference{kind, name, what})
	}
}

// verifyPage is the number of keys per request.
const verifyPage = 1000

// compareKeys reads the keys of both clusters in order at the report's revision, and records each difference.
func (v *verification) compareKeys(ctx context.Context) error {
	var pages [2]connect.Pager
	for i := range pages {
		pages[i] = connect.Pager{Client: v.sides[i].client, Key: []byte{0}, End: []byte{0}, Revision: v.report.Revision, Limit: verifyPage, Serializable: true}
	}
	for n := int64(0); ; n++ {
		if n%verifyPage == 0 {
			v.progress.Set("comparing key %d of %d", n, max(v.sides[0].keys, v.sides[1].keys))
		}
		var kvs [2]*mvccpb.KeyValue
		for i := range pages {
			var err error
			if kvs[i], err = pages[i].Peek(ctx); err != nil {
				return v.sides[i].wrapError(fmt.Sprintf("read the keys at revision %d", v.report.Revision), err)
			}
		}
		a, b := kvs[0], kvs[1]
		switch {
		case a == nil && b == nil:
			return nil
		case b == nil || a != nil && bytes.Compare(a.Key, b.Key) < 0:
			v.addDifference("key", fmt.Sprintf("%q", a.Key), "only this cluster has it")
			pages[0].Skip()
		case a == nil || !bytes.Equal(a.Key, b.Key):
			v.addDifference("key", fmt.Sprintf("%q", b.Key), "only the other cluster has it")
			pages[1].Skip()
		default:
			if what := keyDifference(a, b); what != "" {
				v.addDifference("key", fmt.Sprintf("%q", a.Key), what)
			}
			pages[0].Skip()
			pages[1].Skip()
		}
	}
}

// keyDifference describes the fields in which a key differs, without the values.
func keyDifference(a, b *mvccpb.KeyValue) string {
	var all []string
	if !bytes.Equal(a.Value, b.Value) {
		all = append(all, fmt.Sprintf("the value has %d bytes here and %d there, not the same ones", len(a.Value), len(b.Value)))
	}
	compare := func(name string, here, there int64) {
		if here != there {
			all = append(all, fmt.Sprintf("%s %d here and %d there", name, here, there))
		}
	}
	compare("create revision", a.CreateRevision, b.CreateRevision)
	compare("mod revision", a.ModRevision, b.ModRevision)
	compare("version", a.Version, b.Version)
	if a.Lease != b.Lease {
		all = append(all, fmt.Sprintf("lease %x here and %x there", a.Lease, b.Lease))
	}
	return strings.Join(all, "; ")
}

// compareList compares the leases, users or roles that read returns. They have no revisions, so a change during the
// comparison may appear as a difference.
func (v *verification) compareList(ctx context.Context, kind string, read func(context.Context, *clientv3.Client) (map[string]string, error)) (err error) {
	v.progress.Set("comparing %ss", kind)
	var have [2]map[string]string
	for i, s := range v.sides {
		switch have[i], err = read(ctx, s.client); {
		case errors.Is(err, rpctypes.ErrPermissionDenied) || errors.Is(err, rpctypes.ErrUserEmpty):
			v.report.NotCompared = append(v.report.NotCompared, fmt.Sprintf("%ss: %s shows them to the role root only", kind, s.name))
			return nil
		case err != nil && s.outdated:
			v.report.NotCompared = append(v.report.NotCompared, fmt.Sprintf("%ss: %s is out of date", kind, s.name))
			return nil
		case err != nil:
			return s.wrapError("list the "+kind+"s", err)
		}
	}
	names := maps.Clone(have[0])
	maps.Copy(names, have[1])
	for _, name := range slices.Sorted(maps.Keys(names)) {
		here, existsHere := have[0][name]
		there, existsThere := have[1][name]
		switch {
		case !existsThere:
			v.addDifference(kind, name, "only this cluster has it")
		case !existsHere:
			v.addDifference(kind, name, "only the other cluster has it")
		case here != there:
			v.addDifference(kind, name, fmt.Sprintf("%s here and %s there", here, there))
		}
	}
	return nil
}

// leaseList returns the granted TTL of each live lease as text, by its id in
// hexadecimal.
func leaseList(ctx context.Context, c *clientv3.Client) (map[string]string, error) {
	all, err := c.Leases(ctx)
	if err != nil {
		return nil, err
	}
	list := map[string]string{}
	for _, l := range all.Leases {
		lease, err := c.TimeToLive(ctx, l.ID)
		if err != nil {
			return nil, err
		}
		if lease.TTL >= 0 { // 0 in its last second, and less once it has ended
			list[fmt.Sprintf("%x", l.ID)] = fmt.Sprintf("%d s", lease.GrantedTTL)
		}
	}
	return list, nil
}

// userList returns the sorted roles of each user as text, by quoted name, so
// that two clusters can be compared.
func userList(ctx context.Context, c *clientv3.Client) (map[string]string, error) {
	all, err := c.UserList(ctx)
	if err != nil {
		return nil, err
	}
	list := map[string]string{}
	for _, name := range all.Users {
		user, err := c.UserGet(ctx, name)
		if err != nil {
			return nil, err
		}
		slices.Sort(user.Roles)
		list[fmt.Sprintf("%q", name)] = fmt.Sprintf("roles %q", user.Roles)
	}
	return list, nil
}

// roleList returns the sorted permissions of each role as text, by quoted name,
// so that two clusters can be compared.
func roleList(ctx context.Context, c *clientv3.Client) (map[string]string, error) {
	all, err := c.RoleList(ctx)
	if err != nil {
		return nil, err
	}
	list := map[string]string{}
	for _, name := range all.Roles {
		if name == "root" { // it allows everything, whether it was added or not, and versions of etcd list it differently
			continue
		}
		role, err := c.RoleGet(ctx, name)
		if err != nil {
			return nil, err
		}
		var permissions []string
		for _, p := range role.Perm {
			permissions = append(permissions, fmt.Sprintf("%v %q to %q", p.PermType, p.Key, p.RangeEnd))
		}
		slices.Sort(permissions)
		list[fmt.Sprintf("%q", name)] = "permissions [" + strings.Join(permissions, ", ") + "]"
	}
	return list, nil
}
