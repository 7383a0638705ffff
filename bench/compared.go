package main

import (
	"strings"

	"holdfast/internal/testkit/launch"
)

// bothSystems returns Holdfast, and etcd or another build of Holdfast.
func bothSystems(s settings) ([]system, error) {
	var profiles []string
	if s.profile != "" {
		profiles = []string{"--enable-pprof"}
	}
	ours, err := holdfast("holdfast", s.binary)
	if err != nil {
		return nil, err
	}
	other, err := etcd("etcd")
	if s.peer != "" {
		other, err = holdfast("peer", s.peer)
		other = other.withFlags(profiles...)
	}
	return []system{ours.withFlags(append(profiles, strings.Fields(s.with)...)...), other}, err
}

// floorName is the name of the floor in reports.
const floorName = "floor"

// floorSystem returns the floor. A member needs one thread, and no signals that interrupt it.
func floorSystem() (system, error) {
	s, err := self(floorName, func(m *launch.Member) []string {
		return []string{floorCommand, m.Dir, m.Client, m.Peer, m.Name, m.InitialCluster}
	})
	s.floor = true
	return s.withVariable("GOMAXPROCS", "1").withVariable("GODEBUG", "asyncpreemptoff=1"), err
}
