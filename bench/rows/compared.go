package rows

import (
	"strings"

	"holdfast/bench/floor"
	"holdfast/bench/gate"
	"holdfast/bench/systems"
	"holdfast/internal/testkit/launch"
)

// bothSystems returns Holdfast, and etcd or another build of Holdfast.
func bothSystems(s settings) ([]systems.System, error) {
	var profiles []string
	if s.profile != "" {
		profiles = []string{"--enable-pprof"}
	}
	ours, err := systems.Holdfast("holdfast", s.binary)
	if err != nil {
		return nil, err
	}
	other, err := systems.Etcd("etcd")
	name, peer := "peer", s.peer
	if s.baseline {
		baseline, err := launch.Released(gate.Baseline)
		if err != nil {
			return nil, err
		}
		name, peer = gate.Baseline, baseline.Binary
	}
	if peer != "" {
		other, err = systems.Holdfast(name, peer)
		other = other.WithFlags(profiles...)
	}
	return []systems.System{ours.WithFlags(append(profiles, strings.Fields(s.with)...)...), other}, err
}

// floorName is the name of the floor in reports.
const floorName = "floor"

// floorSystem returns the floor. A member needs one thread, and no signals that interrupt it.
func floorSystem() (systems.System, error) {
	s, err := systems.Self(floorName, func(m *launch.Member) []string {
		return []string{floor.Command, m.Dir, m.Client, m.Peer, m.Name, m.InitialCluster}
	})
	s.Floor = true
	return s.WithVariable("GOMAXPROCS", "1").WithVariable("GODEBUG", "asyncpreemptoff=1"), err
}
