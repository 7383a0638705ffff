package config

import (
	"slices"
	"strings"
	"unicode"
)

// Discovers reports whether the first members of a new cluster are found by DNS or through another cluster.
func (c *Config) Discovers() bool { return c.DiscoverySRV != "" || len(c.DiscoveryEndpoints) > 0 }

// checkDiscovery refuses contradictory settings for finding the first members.
func (c *Config) checkDiscovery() error {
	ways := c.flagsInUse("initial-cluster", "discovery-srv", "discovery-endpoints")
	switch {
	case len(ways) > 1:
		return valueError("%s are set, but only one of them may be: each defines the initial members", strings.Join(ways, " and "))
	case (c.DiscoveryToken == "") != (len(c.DiscoveryEndpoints) == 0):
		return valueError("--discovery-token and --discovery-endpoints must be set together: the token names the new cluster at the endpoints")
	case len(c.DiscoveryEndpoints) > 0 && c.InitialClusterState == "existing":
		return valueError("--discovery-endpoints is set, but --initial-cluster-state is existing: discovery can create only new " +
			"clusters; list the members of the existing one in --initial-cluster")
	case (c.DiscoveryCertFile == "") != (c.DiscoveryKeyFile == ""):
		return valueError("--discovery-cert and --discovery-key must be set together: a certificate needs its private key")
	}
	return nil
}

func checkDiscoveryToken(c *Config) string {
	if strings.Contains(c.DiscoveryToken, "/") || strings.ContainsFunc(c.DiscoveryToken, unicode.IsControl) {
		return "must not contain a slash or a line break"
	}
	return ""
}

func checkDiscoveryFallback(c *Config) string {
	if c.DiscoveryFallback != "exit" && c.Discovers() {
		return "must be exit: etcd's fallback proxy has been removed"
	}
	return ""
}

// InitialMemberNamed returns the member of the initial cluster with this name, if there is one.
func (c *Config) InitialMemberNamed(name string) (m InitialMember, ok bool) {
	return FindMember(c.InitialCluster, name)
}

// FindMember returns the member with this name, if there is one.
func FindMember(members []InitialMember, name string) (m InitialMember, ok bool) {
	i := slices.IndexFunc(members, func(m InitialMember) bool { return m.Name == name })
	if i < 0 {
		return InitialMember{}, false
	}
	return members[i], true
}

// ParseMembers reads name=URL pairs in the form of --initial-cluster. The result is sorted by name.
// The error is an ErrValue.
func ParseMembers(text string) ([]InitialMember, error) {
	members, complaint := decodeMembers(text)
	if complaint != "" {
		return nil, valueError("the members are %q, but the list %s", text, complaint)
	}
	return members, nil
}
