package main

import (
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
)

// A system is one of the compared systems.
type system struct {
	name string
	// ours is true for Holdfast, in this build or another.
	ours  bool
	floor bool
	// command returns the command that starts a server.
	command func(p place) []string
}

// bothSystems returns Holdfast, and etcd or another build of Holdfast. If no binary is given, it
// builds Holdfast into dir.
func bothSystems(s settings, dir string) ([]system, error) {
	binary := s.binary
	if binary == "" {
		binary = filepath.Join(dir, "binary") // it must differ from the systems' names, because those are the names of the data directories
		build := exec.Command("go", "build", "-o", binary, "./cmd/holdfast")
		build.Dir = ".."
		if out, err := build.CombinedOutput(); err != nil {
			return nil, fmt.Errorf("build holdfast (bench runs in its own directory): %w\n%s", err, out)
		}
	}
	ours, err := holdfast("holdfast", binary, s.profile != "", strings.Fields(s.with)...)
	if err != nil {
		return nil, err
	}
	other, err := etcd("etcd")
	if s.peer != "" {
		other, err = holdfast("peer", s.peer, s.profile != "")
	}
	return []system{ours, other}, err
}

// holdfast returns a build of Holdfast with its default settings except for flags. If profiles is
// set, the server provides profiles.
func holdfast(name, binary string, profiles bool, flags ...string) (system, error) {
	binary, err := filepath.Abs(binary)
	if err != nil {
		return system{}, err
	}
	return system{name: name, ours: true, command: func(p place) []string {
		client := p.url()
		c := []string{binary, "serve", "--data-dir", p.dir, "--log-format", "json", "--name", p.name,
			"--listen-client-urls", client, "--advertise-client-urls", client,
			"--listen-peer-urls", p.peerURL(p.peer), "--initial-advertise-peer-urls", p.advertisedPeerURL(),
			"--initial-cluster", p.cluster, "--initial-cluster-state", p.state}
		if p.identity != nil {
			c = append(c, "--cert-file", p.identity.certificate, "--key-file", p.identity.key)
		}
		if i := p.identity; i != nil && i.mutual {
			c = append(c, "--client-cert-auth", "--trusted-ca-file", i.certificate,
				"--peer-cert-file", i.certificate, "--peer-key-file", i.key, "--peer-client-cert-auth", "--peer-trusted-ca-file", i.certificate)
		}
		if profiles {
			c = append(c, "--enable-pprof")
		}
		return append(c, flags...)
	}}, nil
}

// etcd returns etcd, which this program also runs.
func etcd(name string) (system, error) {
	self, err := os.Executable()
	if err != nil {
		return system{}, err
	}
	return system{name: name, command: func(p place) []string {
		c := []string{self, etcdCommand, p.dir, p.url(), p.peerURL(p.peer), p.name, p.cluster, p.state}
		if p.identity != nil {
			c = append(c, p.identity.certificate, p.identity.key)
		}
		return c
	}}, nil
}

// floorName is the name of the floor in reports.
const floorName = "floor"

// floorSystem returns the floor, which this program also runs. A member needs one thread, and no signals that interrupt it.
func floorSystem() (system, error) {
	self, err := os.Executable()
	return system{name: floorName, floor: true, command: func(p place) []string {
		c := []string{"env", "GOMAXPROCS=1", "GODEBUG=asyncpreemptoff=1", self, floorCommand, p.dir, p.client, p.peer, p.name, p.cluster}
		if p.identity != nil {
			c = append(c, p.identity.certificate, p.identity.key)
		}
		return c
	}}, err
}

// url returns the client URL of the server.
func (p place) url() string {
	if p.identity != nil {
		return "https://" + p.client
	}
	return "http://" + p.client
}
