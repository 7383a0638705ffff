package config

import (
	"fmt"
	"maps"
	"slices"
	"strings"
)

// formerGates are settings that etcd has replaced with feature gates.
var formerGates = map[string]string{
	"experimental-compact-hash-check-enabled":        CompactHashCheck,
	"experimental-enable-lease-checkpoint":           "LeaseCheckpoint",
	"experimental-enable-lease-checkpoint-persist":   "LeaseCheckpointPersist",
	"experimental-initial-corrupt-check":             InitialCorruptCheck,
	"experimental-stop-grpc-service-on-defrag":       "StopGRPCServiceOnDefrag",
	"experimental-txn-mode-write-with-shared-buffer": "TxnModeWriteWithSharedBuffer",
}

// obsoleteSettings are settings of etcd up to 3.5 that have no meaning any more, with what to do instead.
var obsoleteSettings = map[string]string{
	"enable-v2":                "the v2 API has been removed; leave it out, and move clients that need it to v3",
	"experimental-enable-v2v3": "the v2 API has been removed; leave it out, and move clients that need it to v3",
	"proxy":                    "the proxy that it starts has been removed; leave it out, or use grpc-proxy start",
}

// deprecatedSetting returns the setting for a name that etcd used until 3.6, and the feature gate if it has
// become one. etcd 3.7 refuses these names. They are accepted here, so that users of earlier
// versions, for example of kubeadm, need not change their configuration.
func deprecatedSetting(name string) (s Setting, gate string, ok bool) {
	if gate = formerGates[name]; gate != "" {
		s, ok = lookup("feature-gates")
		return s, gate, ok
	}
	now, had := strings.CutPrefix(name, "experimental-")
	if !had {
		return Setting{}, "", false
	}
	if now == "snapshot-catch-up-entries" { // this name occurs only in files
		now = "snapshot-catchup-entries"
	}
	s, ok = lookup(now)
	return s, "", ok && !s.Own
}

// applyDeprecated adds deprecated, the values given under former names, to values under the current names. current has
// the values that were given under current names in the same place, and these have precedence. Values from sources of
// lower precedence do not.
func applyDeprecated(values, deprecated, current map[string]rawValue) (warnings []Warning) {
	for _, name := range slices.Sorted(maps.Keys(deprecated)) {
		g := deprecated[name]
		s, gate, _ := deprecatedSetting(name)
		flag := "--" + s.Name
		stronger := current[s.Name].source != FromDefault
		if gate != "" {
			g.text = gate + "=" + g.text
			flag += "=" + g.text
			if now, given := values[s.Name]; given && stronger {
				g.text += "," + now.text // if a gate is named twice, the last value counts
			} else if given {
				g.text = now.text + "," + g.text
			}
		}
		if gate != "" || !stronger {
			values[s.Name] = g
		}
		warnings = append(warnings, Warning(fmt.Sprintf("%s is the name that etcd used until 3.6; it is now %s.", g.place(name), flag)))
	}
	return warnings
}
