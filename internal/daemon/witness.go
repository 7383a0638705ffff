package daemon

import (
	"errors"
	"fmt"
	"slices"
	"strings"

	"holdfast/internal/storage/datadir"
)

// With --initial-cluster, a majority founds a cluster without the others. So two emptied members that a survivor refuses
// again and again would found an empty cluster as soon as the survivor restarts. To prevent that, a refused member
// records who has answered, and founds nothing while these witnesses are silent.

// hasRunError means that another member knows this one from before its directory was emptied.
type hasRunError struct{ error }

// recordWitnesses records the members that have answered, if refusal is a hasRunError. The nested layout keeps no record,
// because etcd's launchers take a directory that is not empty for a member that has joined.
func recordWitnesses(dir *datadir.Dir, answers []peerResponse, refusal error) error {
	if _, ok := errors.AsType[hasRunError](refusal); !ok || dir.Nested() {
		return nil
	}
	var urls []string
	for _, a := range answers {
		if a.err == nil {
			urls = append(urls, a.url.String())
		}
	}
	return dir.SetWitnesses(urls)
}

// checkWitnesses returns an error if members of the initial cluster have refused this directory before, and none of
// them answers now.
func checkWitnesses(dir *datadir.Dir, answers []peerResponse) error {
	witnesses, file, err := dir.Witnesses()
	if err != nil {
		return err
	}
	var silent []string
	for _, a := range answers {
		if !slices.Contains(witnesses, a.url.String()) {
			continue
		}
		if a.err == nil {
			return nil
		}
		silent = append(silent, a.url.String())
	}
	if silent == nil {
		return nil
	}
	return fmt.Errorf("at an earlier start, the member at %s said that this member has run before with other data, and now it does not answer. "+
		"A new cluster would serve an empty store, so none is created. If all members were emptied on purpose, start that member first, or remove %s",
		strings.Join(silent, " or "), file)
}
