package parity

import (
	"fmt"
	"maps"
	"os"
	"path/filepath"
	"regexp"
	"strconv"
	"strings"

	"google.golang.org/grpc/codes"
)

// loseHoldfast kills Holdfast for good while "follow return --keep-ready" runs, and opens the etcd without it. The
// members then come back by mistake. In the end a new cluster with the same ids follows the etcd.
func (j *journey) loseHoldfast() {
	j.t.Helper()
	keepReady := j.command(j.returnLine("--keep-ready")...)
	j.cutOver("the cut-over before the loss")
	j.awaitReady(keepReady)
	j.work("work at Holdfast, which will be lost")
	j.lastChange()
	for range 2 { // the second role arrives only after all that came before the first
		role := fmt.Sprint("mark", j.writes.Add(1))
		j.holdfast.must(roleAdd(role))
		j.ledger.set("role "+role, "[]")
		j.eventually("the etcd has the roles", func() string {
			if _, has := j.etcd.readUsers()["role "+role]; has {
				return ""
			}
			return keepReady.said()
		})
	}

	j.begin("a lost Holdfast")
	reopen := append([]string{"follow", "reopen", "--force", "--to=" + j.etcd.urls()}, j.login("to-", j.etcdPassword)...)
	w := j.startWriters(j.holdfast)
	j.says("a member answers", reopen...)
	j.etcdRefuses()
	j.holdfast.kill()
	w.stop()
	j.exportHasAll(w)
	if j.victim == "command" { // it may be killed at any moment
		j.interrupt(func() *child { return j.command(reopen...) }, "")
	}
	said := j.repeats(nil, reopen...)
	final := revisionIn(said)
	if at := j.etcd.revision(); at != final {
		j.broke(toldTruly, "the etcd is at revision %d, and it says %q", at, said)
	}
	maps.Copy(j.ledger, w.until(final))
	for name := range j.etcd.readUsers() {
		if strings.HasPrefix(name, "role holdfast-reopened-") {
			j.ledger.set(name, "[]")
		}
	}
	j.decider = j.etcd
	j.holds(j.etcd)
	j.serves(j.etcd)

	j.begin("the lost Holdfast comes back")
	j.holdfast.start()
	if said := j.wait(keepReady); keepReady.Wait() == nil || !strings.Contains(said, "This cluster refuses writes") {
		j.broke(toldTruly, "--keep-ready ends with %v:\n%s", keepReady.Wait(), said)
	}
	for _, o := range []Operation{put(writersPrefix+"late", ""), readAll()} {
		if a := j.holdfast.ask("root", o); a.Status.Code() == codes.OK {
			j.broke(oneWriter, "Holdfast serves %s although the etcd was opened", o.Name())
		}
	}
	j.says("An etcd has taken the place", "follow", "status")

	j.holdfast.kill()
	clear(j.holdfast.tokens)
	for _, m := range j.holdfast.members {
		j.check(os.RemoveAll(m.Dir))
	}
	j.during("follow anew", j.etcd, j.follow)
}

// exportHasAll checks that the snapshot of some killed member has the last acknowledged revision.
func (j *journey) exportHasAll(w *writers) {
	j.t.Helper()
	var latest int64
	file := filepath.Join(j.dir, "export.db")
	for _, m := range j.holdfast.members {
		export := spawn(j.t, m.Dir+".export.log", j.binary, "snapshot", "export", m.Dir, file)
		latest = max(latest, revisionIn(j.wait(export)))
	}
	for revision := range w.revisions {
		if revision > latest {
			j.broke(nothingLost, "revision %d was acknowledged, and the snapshots of the members end with %d", revision, latest)
			return
		}
	}
}

// revisionIn returns the first revision that a text names, or 0.
func revisionIn(text string) int64 {
	if m := regexp.MustCompile(`revision (\d+)`).FindStringSubmatch(text); m != nil {
		return orPanic(strconv.ParseInt(m[1], 10, 64))
	}
	return 0
}
