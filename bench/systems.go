package main

import (
	"cmp"
	"os"
	"path/filepath"
	"time"

	"holdfast/internal/testkit/launch"
)

const (
	// clusterSize is the number of members of a cluster.
	clusterSize = 3
	// startTimeout is the time limit until a server answers, with a million keys after a kill.
	startTimeout = 5 * time.Minute
)

// A system is one of the compared servers.
type system struct {
	launch.Server
	ours  bool // it is Holdfast, in this build or another
	floor bool
}

// holdfast returns a program of Holdfast with its default settings. Without a binary, it builds this checkout.
func holdfast(name, binary string) (s system, err error) {
	if binary == "" {
		// Releases have no cgo, which takes more memory, and the bounds are about releases.
		if err := os.Setenv("CGO_ENABLED", cmp.Or(os.Getenv("CGO_ENABLED"), "0")); err != nil {
			return s, err
		}
		if binary, err = launch.Build("holdfast-bench"); err != nil {
			return s, err
		}
	}
	binary, err = filepath.Abs(binary)
	s = system{Server: launch.Holdfast(binary), ours: true}
	s.Name = name
	return s, err
}

// withFlags returns the system with more flags.
func (s system) withFlags(flags ...string) system {
	plain := s.Command
	s.Command = func(m *launch.Member) []string { return append(plain(m), flags...) }
	return s
}

// withVariable returns the system with an environment variable.
func (s system) withVariable(name, value string) system {
	plain := s.Command
	s.Command = func(m *launch.Member) []string { return append([]string{"env", name + "=" + value}, plain(m)...) }
	return s
}

// self returns a system that this program itself runs. With TLS, the files of the certificate and its key follow
// the arguments.
func self(name string, arguments func(*launch.Member) []string) (system, error) {
	binary, err := os.Executable()
	command := func(m *launch.Member) []string {
		line := append([]string{binary}, arguments(m)...)
		if m.TLS != nil {
			line = append(line, m.TLS.CertFile, m.TLS.KeyFile)
		}
		return line
	}
	return system{Server: launch.Server{Name: name, Binary: binary, Command: command}}, err
}
