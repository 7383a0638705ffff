package year

import (
	"context"
	"fmt"
	"math/rand/v2"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"holdfast/internal/testkit/manualtest"
	"holdfast/internal/testkit/wait"
)

// A walk is one cluster, with its operator, its clients and the model of what it stores.
type walk struct {
	t          *testing.T
	manual     manual
	transcript *os.File   // has the commands and their output
	random     *rand.Rand // of the current step
	shape      shape      // after the current step

	members   []*machine
	addresses int // how many have been given out

	// The circumstances of the current step.
	down      *machine
	interrupt func() // happens once, between two machines of a block

	clients    *clients
	state      state
	past       past
	refused    []refusal
	passwords  map[string]string // every password that a tenant has had, with its name
	oldRelease bool              // some members run the last release
}

const (
	secretFile = "/etc/holdfast/secret"
	keyFile    = "/etc/holdfast/master.key"
	volume     = "/var/lib/holdfast"
	backups    = "/mnt/backup"
	newPackage = "this-build.deb"
	oldPackage = "last-release.deb"
)

// install follows the manual to a cluster with authentication, the clients' files and a first backup.
func install(t *testing.T, m manual, lastRelease bool) *walk {
	w := &walk{t: t, manual: m, random: rand.New(rand.NewPCG(0, 0)), shape: installed, oldRelease: lastRelease}
	w.passwords = map[string]string{}
	w.prepareHost()
	for range installed.voters {
		w.members = append(w.members, w.newMachine())
	}
	for _, b := range readPage(t, "docs/operations/install.md") {
		if b.Hidden { // it waits for the members
			w.awaitMembers()
			continue
		}
		for _, machine := range w.members {
			if !b.Parsed && slices.Contains(b.On, machine.address) {
				w.runScript(machine, b.String(), "set -e\n"+tolerantStatus+b.Text, hooks{})
			}
		}
	}
	w.paste(w.members[0], "enable-authentication", nil)
	// Tenants have passwords and no certificates.
	for _, machine := range w.members {
		w.shell(machine, "echo HOLDFAST_CLIENT_CERT_AUTH=false >> /etc/default/holdfast")
	}
	w.restart()

	w.state = state{users: map[string]bool{}, passwords: map[string]string{}}
	w.addUser(application)
	w.addUser(otherUsers[0])
	w.addUser(otherUsers[1])
	w.removeUser(otherUsers[1])
	w.addTenant(shop)
	w.addTenant(otherTenants[0])
	w.startClients()
	w.replaceLease()
	w.backUp()
	return w
}

// tolerantStatus lets a block go on if a busy machine makes status warn.
const tolerantStatus = `holdfast() { command holdfast "$@" || [ "$1 $?" = "status 1" ]; }` + "\n"

// everywhere has the settings that let many clusters share a few processors.
const everywhere = "HOLDFAST_BCRYPT_COST=4 GOMAXPROCS=1 GOGC=400 " +
	"HOLDFAST_HEARTBEAT_INTERVAL=300 HOLDFAST_ELECTION_TIMEOUT=2400 HOLDFASTCTL_COMMAND_TIMEOUT=10s"

// prepareHost sets up what manualtest.Programs needs, and the operator's directory with the packages.
func (w *walk) prepareHost() {
	root, err := filepath.Abs(repository)
	w.must(err)
	w.transcript, err = os.Create(filepath.Join(*inside, "transcript"))
	w.must(err)
	bin := filepath.Join(*inside, "bin")
	for name, value := range map[string]string{
		"TOP": *inside, "REPOSITORY": root, "SERVICE_UID": "999", "EVERYWHERE": everywhere,
		"PATH": bin + ":" + filepath.Join(root, manualtest.Programs) + ":" + os.Getenv("PATH"),
	} {
		w.t.Setenv(name, value)
	}
	// The service's user may not be able to reach the binaries where they are.
	w.onHost(`cd $TOP && chmod 755 . && mkdir bin && mkdir -m 700 operator && ip link set lo up
		touch bin/holdfast bin/last-release
		mount --bind "$HOLDFAST_BINARY" bin/holdfast && mount --bind "$LAST_RELEASE" bin/last-release
		echo $TOP/bin/last-release > operator/` + oldPackage + `; echo $TOP/bin/holdfast > operator/` + newPackage)
	first := newPackage
	if w.oldRelease {
		first = oldPackage
	}
	w.onHost("cd $TOP/operator && cp " + first + " holdfast_first_amd64.deb")
}

// take takes one step, and checks the invariants.
func (w *walk) take(s step, random *rand.Rand) {
	w.note("======== step %s", s)
	w.random = random
	w.shape, _ = s.next(w.shape)
	if s.down {
		w.down = w.pick(w.voters())
		w.crash(w.down)
		w.shell(w.pick(w.members), "until holdfast endpoint health; do sleep 1; done") // it may have been the leader
		if status := w.shell(w.down, "holdfast status || true"); !strings.Contains(status, "voting members are up") {
			w.t.Fatalf("on the machine that is down, status does not ask the peers: %s", status)
		}
	}
	if s.middle != nil {
		w.interrupt = func() {
			w.note("==== in the middle: %s", s.middle.name)
			s.middle.run(w)
			w.note("==== %s goes on", s.name)
		}
	}
	s.run(w)
	if w.interrupt != nil {
		w.t.Fatalf("%s has left no room for %s", s.name, s.middle.name)
	}
	w.bringBack()
	w.note("==== checks")
	w.check()
}

// bringBack starts the member that is down, if there is one.
func (w *walk) bringBack() {
	if machine := w.down; machine != nil {
		w.down = nil
		w.shell(machine, "systemctl start --no-block holdfast")
	}
}

// pick chooses one of some machines, but not the one that is down.
func (w *walk) pick(machines []*machine) *machine {
	machines = without(machines, w.down)
	return machines[w.random.IntN(len(machines))]
}

// file returns the path of a file in the operator's directory. Every block runs there, on whichever machine.
func (w *walk) file(name string) string { return filepath.Join(*inside, "operator", name) }

// note adds a line to the transcript.
func (w *walk) note(format string, args ...any) {
	fmt.Fprintln(w.transcript, time.Now().Format(time.TimeOnly), fmt.Sprintf(format, args...))
}

func (w *walk) must(err error) {
	w.t.Helper()
	if err != nil {
		w.t.Fatal(err)
	}
}

// patience is how long a condition may take to hold, on a machine that several clusters share.
const patience = 90 * time.Second

// await repeats a check until it passes. It asks more and more rarely, because most checks start a process.
func (w *walk) await(what string, check func() error) {
	w.t.Helper()
	w.awaitFor(patience, what, check)
}

func (w *walk) awaitFor(limit time.Duration, what string, check func() error) {
	w.t.Helper()
	retry := wait.Retry{Limit: limit, Pause: 400 * time.Millisecond, MaxPause: 10 * time.Second}
	retry.Until(w.t, "expected that "+what, func(context.Context) error {
		err := check()
		if err != nil {
			w.note("not yet: %s: %.300s", what, err)
		}
		return err
	})
}
