package year

import (
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
)

// A machine is one of manualtest.Programs.
type machine struct {
	address  string
	observer bool
	dataDir
}

// A dataDir is what a member's present data directory has been through.
type dataDir struct {
	crashes  int
	replaced bool // a recovery has made the member move its files to removed/
}

func (w *walk) newAddress() string {
	w.addresses++
	return fmt.Sprintf("10.0.%d.%d", w.addresses/250, w.addresses%250+w.addresses/250)
}

func (w *walk) newMachine() *machine {
	m := &machine{address: w.newAddress()}
	w.onHost("machine " + m.address)
	return m
}

// preparedMachine returns a machine that has only the package.
func (w *walk) preparedMachine() *machine {
	m := w.newMachine()
	w.shell(m, "apt install ./"+newPackage)
	return m
}

// crash kills a machine's member, which stays down.
func (w *walk) crash(machines ...*machine) {
	for _, m := range machines {
		m.crashes++
		w.shell(m, "systemctl crash holdfast")
	}
}

// scrap takes a machine off the network, and frees its disk. Its log stays.
func (w *walk) scrap(m *machine) {
	w.shell(m, "systemctl crash holdfast && ip link delete eth0")
	w.onHost(fmt.Sprintf("kill $(cat $TOP/%s/pid) && rm $TOP/%[1]s", m.address))
	w.members = without(w.members, m)
}

// freshVolume gives a machine whose member is stopped an empty disk.
func (w *walk) freshVolume(m *machine) {
	w.shell(m, "umount -q "+volume+"; rm -r "+volume+" && mkdir "+volume+" && mount -t tmpfs none "+volume)
	m.dataDir = dataDir{}
}

// renumber gives the members' machines new addresses at once, so they may exchange theirs.
func (w *walk) renumber(addresses []string) {
	var folders []string
	for i, m := range w.members {
		w.shell(m, "ip address flush dev eth0 && ip neighbour flush all && ip address add "+addresses[i]+"/16 dev eth0")
		folder, err := os.Readlink(filepath.Join(*inside, m.address))
		w.must(err)
		w.must(os.Remove(filepath.Join(*inside, m.address)))
		folders = append(folders, folder)
	}
	for i, m := range w.members {
		m.address = addresses[i]
		w.must(os.Symlink(folders[i], filepath.Join(*inside, m.address)))
	}
	w.onHost("ip neighbour flush all")
}

// running returns how many members have a process.
func (w *walk) running() (n int) {
	for _, m := range w.members {
		pid, _ := os.ReadFile(w.pathOn(m, "/run/member.pid")) // a member that has never run has none
		if _, err := os.Stat("/proc/" + strings.TrimSpace(string(pid)) + "/status"); err == nil {
			n++
		}
	}
	return n
}

// pathOn returns the path by which the test reaches a machine's file.
func (w *walk) pathOn(m *machine, path string) string {
	pid, err := os.ReadFile(filepath.Join(*inside, m.address, "pid"))
	w.must(err)
	return filepath.Join("/proc", strings.TrimSpace(string(pid)), "root", path)
}

// onHost runs a script outside the machines.
func (w *walk) onHost(script string) {
	w.t.Helper()
	if output, err := exec.Command("bash", "-ec", script).CombinedOutput(); err != nil {
		w.t.Fatalf("%s: %v\n%s", script, err, output)
	}
}

func (w *walk) voters() []*machine {
	return slices.DeleteFunc(slices.Clone(w.members), func(m *machine) bool { return m.observer })
}

func (w *walk) observers() []*machine { return without(w.members, w.voters()...) }

func without(machines []*machine, others ...*machine) []*machine {
	return slices.DeleteFunc(slices.Clone(machines), func(m *machine) bool { return slices.Contains(others, m) })
}

func addressesOf(machines []*machine) (addresses []string) {
	for _, m := range machines {
		addresses = append(addresses, m.address)
	}
	return addresses
}

// words returns the addresses of machines as a shell's loop takes them.
func words(machines []*machine) string { return strings.Join(addressesOf(machines), " ") }

// peers returns the value of --peers.
func peers(machines []*machine) string {
	items := addressesOf(machines)
	for i, m := range machines {
		if m.observer {
			items[i] += ":observer"
		}
	}
	return strings.Join(items, ",")
}
