package config

import (
	"fmt"
	"slices"
	"strconv"
	"strings"
)

// Gate is one of etcd's feature gates.
type Gate struct {
	Name string
	// Stage is ALPHA or BETA. AllAlpha and AllBeta set all gates of a stage that are not set by name.
	Stage   string
	Default bool
	// Does says what the gate does when it is on, or why it has no effect in Holdfast.
	Does string
}

// The gates that have an effect in Holdfast.
const (
	InitialCorruptCheck = "InitialCorruptCheck"
	CompactHashCheck    = "CompactHashCheck"
	SetMemberLocalAddr  = "SetMemberLocalAddr"
)

const (
	alpha = "ALPHA"
	beta  = "BETA"
)

var gates = []Gate{
	{CompactHashCheck, alpha, false, "After a compaction the leader has all members hash their data at the compacted revision, and compares the hashes. --compact-hash-check-time sets how often it checks."},
	{"FastLeaseKeepAlive", beta, true, "None, because it is always on: a keep-alive waits for no read, and is answered when it has committed."},
	{InitialCorruptCheck, alpha, false, "Before a member serves clients, it compares the hash of its keys with the other members'. If the majority has another hash, it serves nothing."},
	{"LeaseCheckpoint", alpha, false, "None, because it is always on: every entry of the log holds the remaining time of leases."},
	{"LeaseCheckpointPersist", alpha, false, "None, because it is always on, as LeaseCheckpoint is. As in etcd, switching it on requires LeaseCheckpoint."},
	{"PriorityRequest", alpha, false, "None, because it is always on: the cluster's own commands, such as lease expiry, have reserved space in every queue and go first."},
	{SetMemberLocalAddr, alpha, false, "Connections to other members come from the first IP address in --initial-advertise-peer-urls."},
	{"StopGRPCServiceOnDefrag", alpha, false, "None, because there is nothing to defragment."},
	{"TxnModeWriteWithSharedBuffer", beta, true, "None, because a transaction reads its own changes without a copy of a buffer."},
}

// allOf maps the names for all gates of a stage to the stage.
var allOf = map[string]string{"AllAlpha": alpha, "AllBeta": beta}

// Gates returns the feature gates, sorted by name. The caller may change the slice.
func Gates() []Gate { return slices.Clone(gates) }

// Enabled reports whether a gate is on. An unknown gate is off.
func (c *Config) Enabled(gate string) bool {
	on, _ := decodeGates(c.FeatureGates)
	return on[gate]
}

// decodeGates reads Name=true,Name=false and returns the state of all gates. The complaint is a
// clause that continues after "but".
func decodeGates(text string) (on map[string]bool, complaint string) {
	on = map[string]bool{}
	for _, g := range gates {
		on[g.Name] = g.Default
	}
	named := map[string]bool{}
	stages := map[string]bool{}
	for part := range strings.SplitSeq(text, ",") {
		if part = strings.TrimSpace(part); part == "" {
			continue
		}
		name, value, found := strings.Cut(part, "=")
		name, value = strings.TrimSpace(name), strings.TrimSpace(value)
		if !found {
			return nil, fmt.Sprintf("names %s without =true or =false", name)
		}
		v, err := strconv.ParseBool(value)
		if err != nil {
			return nil, fmt.Sprintf("sets %s to %q, which is neither true nor false", name, value)
		}
		switch _, known := on[name]; {
		case allOf[name] != "":
			stages[allOf[name]] = v
		case !known:
			return nil, fmt.Sprintf("names %s, which is not a feature gate; the gates are %s", name, strings.Join(gateNames(), ", "))
		default:
			named[name], on[name] = true, v
		}
	}
	for _, g := range gates {
		if v, set := stages[g.Stage]; set && !named[g.Name] {
			on[g.Name] = v
		}
	}
	if on["LeaseCheckpointPersist"] && !on["LeaseCheckpoint"] {
		return nil, "switches LeaseCheckpointPersist on without LeaseCheckpoint"
	}
	return on, ""
}

func gateNames() (names []string) {
	for _, g := range gates {
		names = append(names, g.Name)
	}
	return names
}

func checkGates(c *Config) string {
	_, complaint := decodeGates(c.FeatureGates)
	return complaint
}
