// Package systems has the programs that bench starts: Holdfast, an embedded etcd, and kube-apiserver.
package systems

import (
	"os"
	"path/filepath"

	"holdfast/internal/testkit/launch"
)

// ClusterSize is the number of members of a cluster.
const ClusterSize = 3

// A System is one of the compared servers.
type System struct {
	launch.Server
	Ours  bool // it is Holdfast, in this build or another
	Floor bool
}

// Holdfast returns a program of Holdfast with its default settings. Without a binary, it builds this checkout.
func Holdfast(name, binary string) (s System, err error) {
	if binary == "" {
		if binary, err = launch.Binary(); err != nil {
			return s, err
		}
	}
	binary, err = filepath.Abs(binary)
	s = System{Server: launch.Holdfast(binary), Ours: true}
	s.Name = name
	return s, err
}

// WithFlags returns the system with more flags.
func (s System) WithFlags(flags ...string) System {
	plain := s.Command
	s.Command = func(m *launch.Member) []string { return append(plain(m), flags...) }
	return s
}

// WithVariable returns the system with an environment variable.
func (s System) WithVariable(name, value string) System {
	plain := s.Command
	s.Command = func(m *launch.Member) []string { return append([]string{"env", name + "=" + value}, plain(m)...) }
	return s
}

// Self returns a system that this program itself runs. With TLS, the files of the certificate and its key follow
// the arguments.
func Self(name string, arguments func(*launch.Member) []string) (System, error) {
	binary, err := os.Executable()
	command := func(m *launch.Member) []string {
		line := append([]string{binary}, arguments(m)...)
		if m.TLS != nil {
			line = append(line, m.TLS.CertFile, m.TLS.KeyFile)
		}
		return line
	}
	return System{Server: launch.Server{Name: name, Binary: binary, Command: command}}, err
}
