package machine

import (
	"fmt"
	"reflect"
	"strings"
	"testing"

	"github.com/cockroachdb/pebble/v2/vfs"

	"holdfast/internal/lib/ident"
	"holdfast/internal/state/changelog"
	"holdfast/internal/state/command"
	"holdfast/internal/state/mvcc"
)

// startChangelog returns the entries after which changelog records are made.
func startChangelog(r *harness) [][]byte {
	reader := &command.ChangelogReader{Member: r.Members()[0].ID, Purpose: command.ForAudit}
	return [][]byte{r.pack(&command.VersionRaise{Version: ChangelogVersion}), r.pack(reader)}
}

// changelogLines returns the changelog records in the store, each command as a line.
func (r *harness) changelogLines(last ident.Index) (lines []string) {
	r.t.Helper()
	err := changelog.Read(r.db, last, func(n *changelog.Record) error {
		for _, c := range n.Commands {
			line := fmt.Sprintf("%d.%d %v rev %d by %q at %q", n.Position.Index, c.Number, c.Kind, c.Revision, n.Callers[c.Caller].User, n.Callers[c.Caller].Address)
			for _, l := range c.Leases {
				line += fmt.Sprintf(" lease %d ttl %d rev %d", l.ID, l.TTL, l.Revision)
			}
			for _, record := range c.Records {
				line += fmt.Sprintf(" record %q", record.Key)
			}
			if len(c.Request) > 0 {
				line += " with its request"
			}
			lines = append(lines, line)
		}
		return nil
	})
	if err != nil {
		r.t.Fatal(err)
	}
	return lines
}

// A changelog record says what changed and at whose request. It has no password and no token.
func TestChangelogRecords(t *testing.T) {
	r := createHarness(t, vfs.NewMem(), mvcc.Options{}, Options{})
	defer r.close(false)
	r.apply(startChangelog(r)...)
	since := r.last
	ann := &command.Caller{User: "ann", Address: "10.0.0.7:1"}
	entry := func(commands ...any) []byte {
		e := command.Entry{Elapsed: uint64(r.last) * 1e9, Wall: 5, Callers: true}
		for _, c := range commands {
			d := encodeAny(c, 0)
			d.User, d.Caller = ann.User, ann
			e.Commands = append(e.Commands, d)
		}
		return command.AppendEntry(nil, &e)
	}
	never := command.Compare{Interval: span("a", ""), Target: command.CompareVersion, Result: command.Greater, Number: 99}
	r.apply(
		entry(put("a", "value"), &command.DeleteRange{Interval: span("no", "")}, put("b", "value"), &command.Txn{Compares: []command.Compare{never}, Success: []command.Op{{Put: put("c", "1")}}}),
		entry(&command.DeleteRange{Interval: span("no", "")}),
		entry(&command.LeaseGrant{ID: 7, TTL: 1}, &command.LeaseGrant{ID: 8, TTL: 1}, &command.LeaseGrant{ID: 9, TTL: 1}, &command.Put{Key: []byte("x"), Lease: 7}, &command.Put{Key: []byte("y"), Lease: 9}),
		entry(&command.LeaseRenew{IDs: []ident.LeaseID{9}}, &command.LeaseRevoke{ID: 9}, &command.LeaseRevoke{ID: 9}),
	)
	r.last += 0
	e := command.Entry{Elapsed: 1e15, Commands: []command.Command{encodeCommand(&command.LeaseExpire{IDs: []ident.LeaseID{7, 8}})}}
	r.apply(command.AppendEntry(nil, &e))
	r.apply(entry(&command.AuthChange{Op: command.UserAdd, User: "bob", Hash: []byte("hash of a secret")}, &command.Compaction{Revision: 3}))
	want := []string{
		`4.0 put rev 2 by "ann" at "10.0.0.7:1"`,
		`4.2 put rev 3 by "ann" at "10.0.0.7:1"`,
		`6.0 lease grant rev 0 by "ann" at "10.0.0.7:1" lease 7 ttl 1 rev 0`,
		`6.1 lease grant rev 0 by "ann" at "10.0.0.7:1" lease 8 ttl 1 rev 0`,
		`6.2 lease grant rev 0 by "ann" at "10.0.0.7:1" lease 9 ttl 1 rev 0`,
		`6.3 put rev 4 by "ann" at "10.0.0.7:1"`,
		`6.4 put rev 5 by "ann" at "10.0.0.7:1"`,
		`7.1 lease revoke rev 6 by "ann" at "10.0.0.7:1" lease 9 ttl 0 rev 6`,
		`8.0 lease expire rev 7 by "" at "" lease 7 ttl 0 rev 7 lease 8 ttl 0 rev 0`,
		`9.0 auth rev 0 by "ann" at "10.0.0.7:1" record "aubob\x00" record "ae\x00" with its request`,
		`9.1 compact rev 0 by "ann" at "10.0.0.7:1" with its request`,
	}
	if got := r.changelogLines(since); !reflect.DeepEqual(got, want) {
		t.Errorf("the notes are\n%s", strings.Join(got, "\n"))
	}
	r.do(&command.ChangelogReader{Member: r.Members()[0].ID, Purpose: command.ForAudit, Unregister: true})
	r.do(put("after", "1"))
	if r.ChangelogEnabled() {
		t.Error("notes are made although nobody reads them")
	}
	if _, ok, err := changelog.Floor(r.db); ok || err != nil {
		t.Errorf("the store claims to have all notes: %v", err)
	}
}
