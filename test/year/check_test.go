package year

import (
	"context"
	"crypto/tls"
	"encoding/base64"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"maps"
	"net/http"
	"path/filepath"
	"slices"
	"strings"
	"time"

	"go.etcd.io/etcd/api/v3/mvccpb"
	clientv3 "go.etcd.io/etcd/client/v3"
)

// check checks all invariants, and adds the present to the points of the archive.
func (w *walk) check() {
	c, at := w.clients, w.pick(w.members)
	w.await("status shows the members, and only declared findings (Y1)", func() error { return w.checkStatus(at) })

	w.await("the tenant writes (Y2)", c.tenantWrites)
	w.await("the holder renews its lease (Y2)", c.renewals)
	w.await("the cluster has the holder's lease, and no other (Y3)", w.checkLease)
	w.await("users and passwords are those of the model (Y3, Y5)", func() error { return w.checkAccess(at) })
	w.replaceLease()
	// The old lease has ended without a revision of its own, so only a later revision restores the new lease alone.
	w.await("the client with a certificate writes (Y2)", c.writes)

	defer w.pauseWriter()()
	now := w.present()
	w.await("the watcher has the stored keys (Y4)", func() error { return now.keys.CheckEqual(c.watched()) })
	w.drill(w.backupSource())
	if w.shape.archive {
		now = w.awaitArchived(at, now)
		w.drill(w.archiveSource("", now))
		w.past.archived = append(w.past.archived, now)
	}
}

// A report is the output of status.
type report struct {
	Verdict struct{ Health, Sentence string }
	Members []struct {
		Name, Role string
		PeerURLs   []string
	}
	Findings []finding
}

type finding struct{ ID, Sentence, Advice, MemberName string }

// declared reports whether the procedures so far have announced a finding.
func (w *walk) declared(f finding) bool {
	var about dataDir
	if i := slices.Index(addressesOf(w.members), f.MemberName); i >= 0 {
		about = w.members[i].dataDir
	}
	switch f.ID {
	case "even-voters":
		return w.shape.voters%2 == 0
	case "removed-files":
		return about.replaced
	case "repeated-crashes":
		return about.crashes >= 3
	case "leader-changes": // a walk has the restarts of a year within minutes
		return true
	case "slow-sync", "slow-apply", "slow-peer", "election-too-short": // many clusters share the processors
		return true
	}
	return false
}

func (w *walk) checkStatus(at *machine) error {
	var r report
	if err := w.query(at, "holdfast status", &r); err != nil {
		return err
	}
	var have, want []string
	for _, m := range r.Members {
		role := strings.NewReplacer("leader", "voter", "follower", "voter").Replace(m.Role)
		have = append(have, fmt.Sprint(m.Name, m.PeerURLs, role))
	}
	for _, m := range w.members {
		role := map[bool]string{false: "voter", true: "observer"}[m.observer]
		want = append(want, fmt.Sprint(m.address, []string{"https://" + m.address + ":2380"}, role))
	}
	var problems []error
	if slices.Sort(have); !slices.Equal(have, slices.Sorted(slices.Values(want))) {
		problems = append(problems, fmt.Errorf("the members are %v, not %v", have, want))
	}
	for _, f := range r.Findings {
		if !w.declared(f) {
			problems = append(problems, fmt.Errorf("%s: %s %s", f.ID, f.Sentence, f.Advice))
		}
	}
	if len(r.Findings) == 0 && r.Verdict.Health != "healthy" {
		problems = append(problems, errors.New(r.Verdict.Sentence))
	}
	return errors.Join(problems...)
}

// awaitMembers waits until all members serve.
func (w *walk) awaitMembers() {
	w.await("all members serve", func() error {
		script := "holdfast endpoint health --endpoints=" + strings.Join(endpoints(w.members), ",")
		_, err := w.tryScript(w.members[0], script, script, hooks{})
		return err
	})
}

func (w *walk) checkLease() error {
	ctx, cancel := context.WithTimeout(w.t.Context(), callTimeout)
	defer cancel()
	client := w.clients.app.Load()
	leases, err := client.Leases(ctx)
	if err != nil {
		return err
	}
	holder, err := client.Get(ctx, leaseKey)
	if err != nil {
		return err
	}
	onlyLease := len(leases.Leases) == 1 && leases.Leases[0].ID == w.state.lease
	if !onlyLease || len(holder.Kvs) != 1 || holder.Kvs[0].Lease != int64(w.state.lease) {
		return fmt.Errorf("the leases are %v with the key %v, not %d", leases.Leases, holder.Kvs, w.state.lease)
	}
	return nil
}

// A refusal is a certificate that must never work again.
type refusal struct {
	what        string
	certificate tls.Certificate
}

// checkAccess tries every certificate and every password that the walk has had, each with a new connection.
func (w *walk) checkAccess(at *machine) error {
	var problems []error
	expect := func(who, answer string, wanted ...string) {
		if !slices.ContainsFunc(wanted, func(text string) bool { return strings.Contains(answer, text) }) {
			problems = append(problems, fmt.Errorf("at %s, %s gets no %q, but: %s", at.address, who, wanted, answer))
		}
	}
	const accepted = `"header"`
	for _, user := range certificateUsers() {
		if answer := w.read(at, user, w.certificate(user)); w.state.users[user] {
			expect(user, answer, accepted)
		} else {
			expect("the removed user "+user, answer, "permission denied")
		}
	}
	for _, r := range w.refused {
		// A client sends no certificate whose CA the member does not name, and is then nobody.
		expect(r.what, w.read(at, application, r.certificate), "tls:", "user name is empty", "reset", "broken pipe")
	}
	for password, tenant := range w.passwords {
		login := fmt.Sprintf(`{"name":%q,"password":%q}`, tenant, password)
		if answer := post(at, w.tlsOf(), "/v3/auth/authenticate", login); w.state.passwords[tenant] == password {
			expect("the tenant "+tenant, answer, accepted)
		} else {
			expect("a former password of "+tenant, answer, "authentication failed")
		}
	}
	return errors.Join(problems...)
}

// read reads a key of a user's prefix.
func (w *walk) read(at *machine, user string, certificate tls.Certificate) string {
	key := base64.StdEncoding.EncodeToString([]byte("/" + user + "/key"))
	return post(at, w.tlsOf(certificate), "/v3/kv/range", `{"key":"`+key+`"}`)
}

// post returns the answer or the error. Unlike clientv3, it does not repeat a refused handshake until a timeout.
func post(at *machine, config *tls.Config, path, body string) string {
	transport := &http.Transport{TLSClientConfig: config, DisableKeepAlives: true}
	client := http.Client{Timeout: callTimeout, Transport: transport}
	response, err := client.Post("https://"+at.address+":2379"+path, "application/json", strings.NewReader(body))
	if err != nil {
		return err.Error()
	}
	defer response.Body.Close()
	answer, err := io.ReadAll(response.Body)
	if err != nil {
		return err.Error()
	}
	return string(answer)
}

// awaitArchived waits until the archive has a point, and adds its time and place.
func (w *walk) awaitArchived(at *machine, p point) point {
	w.await("all members can use the archive, and it has the present (Y6)", func() error {
		var archive struct {
			Place, Line string
			Revision    int64
		}
		// The command fails if a member cannot use the archive.
		const command = "holdfast archive --write-out=json"
		output, err := w.tryScript(at, command, command, hooks{})
		if err != nil {
			return err
		}
		if err := json.Unmarshal([]byte(output), &archive); err != nil {
			return err
		}
		if archive.Place != w.past.archive || archive.Revision < p.revision {
			return fmt.Errorf("it is %+v, not %s at revision %d", archive, w.past.archive, p.revision)
		}
		// The timeline may have begun after the point. Only the tenant has written since, so the model is the same.
		p.timeline, p.revision = filepath.Join(archive.Place, archive.Line), archive.Revision
		return nil
	})
	p.time, p.plain = time.Now(), !w.shape.encrypted
	return p
}

// drill restores into a spare directory, starts a member there, and compares its data with a point (Y6).
func (w *walk) drill(s source) {
	on, want, restore := w.pick(w.members), s.point, s.command
	w.shell(on, "install -d -m 700 -o holdfast /run/drill")
	w.restoreFrom(s, func(command string) (string, error) {
		script := "runuser -u " + s.owner + " -- holdfast " + command + " --data-dir=/run/drill/data"
		return w.tryScript(on, script, script, hooks{})
	})
	// Without exec, $! would be the shell that runs the prelude's function, and the member would outlive the drill.
	w.runScript(on, "start a member there", fmt.Sprintf(`set -e
		exec holdfast serve --data-dir=/run/drill/data --secret-file=%s %s >/run/drill/log 2>&1 3>&- \
			--listen-client-urls=https://127.0.0.1:3379 --listen-peer-urls=https://127.0.0.1:3380 &
		echo $! >/run/drill/pid
		until grep -qs 'ready to serve' /run/drill/log; do
			kill -0 $! || { cat /run/drill/log; false; }
			sleep 0.2
		done`,
		secretFile, w.keyFlags(false, false)), hooks{})
	defer w.shell(on, "pid=$(</run/drill/pid); kill -9 $pid; tail --pid=$pid -s 0.05 -f /dev/null; rm -r /run/drill")

	const command = "holdfast --endpoints=https://127.0.0.1:3379 --command-timeout=1m --secret-file=" + secretFile
	var stored struct{ Kvs []*mvccpb.KeyValue }
	var users struct{ Users []string }
	w.must(w.query(on, command+" get --prefix /app/", &stored))
	w.must(w.query(on, command+" user list", &users))

	if len(stored.Kvs) == 0 || clientv3.LeaseID(stored.Kvs[0].Lease) != want.lease { // leaseKey comes first
		w.t.Fatalf("%s lacks the key with the lease %d", restore, want.lease)
	}
	if err := want.keys.CheckEqual(keysOf(stored.Kvs[1:])); err != nil {
		w.t.Fatalf("%s: %v", restore, err)
	}
	wantUsers := slices.AppendSeq(slices.AppendSeq([]string{"root"}, maps.Keys(want.users)), maps.Keys(want.passwords))
	if slices.Sort(wantUsers); !slices.Equal(users.Users, wantUsers) {
		w.t.Fatalf("%s has the users %v, not %v", restore, users.Users, wantUsers)
	}
}
