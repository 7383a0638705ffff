package migration

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"

	"github.com/spf13/cobra"
	"go.etcd.io/etcd/api/v3/etcdserverpb"
	clientv3 "go.etcd.io/etcd/client/v3"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"holdfast/internal/cli/cmdline"
	"holdfast/internal/cli/connect"
	"holdfast/internal/cli/terminal"
	"holdfast/internal/holdfastpb"
)

type verifyOptions struct {
	against []string
	otherLogin
	rev   int64
	limit int
}

// VerifyCommand returns the command verify.
func VerifyCommand(f *connect.Program) *cobra.Command {
	var o verifyOptions
	cmd := &cobra.Command{
		Use:   "verify --against=<endpoints>",
		Short: "Check that an etcd or another cluster holds the same data as this one",
		Long: `Check that two clusters hold the same keys, with the same values, revisions, versions and leases, at one revision that both have.
The other one may be an etcd from 3.4 on, or Holdfast.

Both compute the hash that etcd's HashKV returns. If the hashes differ, all keys are compared, and those that differ are printed;
values never are. Leases, users and roles are compared too, as they are now.

Other clients may keep writing to both. While an etcd member computes its hash, its writes wait, about three seconds a gigabyte, so
a member other than the leader is used if --against lists one.

It exits with 0 if both hold the same, and with 1 if not.`,
		Example: `  verify --endpoints=10.0.0.1:2379 --against=10.1.0.1:2379,10.1.0.2:2379
  verify --against=https://10.1.0.1:2379 --against-cacert=ca.pem --against-user=root:secret`,
	}
	flags := cmd.Flags()
	flags.StringSliceVar(&o.against, "against", nil, "members of the other cluster, as `host:port` or URL, separated by commas")
	o.register(flags, "against", "the other cluster", "user at the other cluster")
	flags.Int64Var(&o.rev, "rev", 0, "the revision to compare (0 means the latest that both have)")
	flags.IntVar(&o.limit, "limit", 100, "how many differences to print")
	cmd.Args = cmdline.Args(cobra.NoArgs, "verify takes no arguments; specify the other cluster with --against")
	cmd.RunE = cmdline.Action(func(cmd *cobra.Command, args []string) error {
		switch {
		case len(o.against) == 0:
			return cmdline.BadArguments("verify needs --against, the other cluster")
		case o.rev < 0 || o.limit < 1:
			return cmdline.BadArguments("--rev must be 0 or more, and --limit 1 or more")
		}
		here, err := f.Connector(cmd)
		if err != nil {
			return err
		}
		there := here.OtherCluster(o.against,
			&clientv3.SecureConfig{Cert: o.cert, Key: o.key, Cacert: o.cacert, InsecureTransport: true})
		if there.Spec.Auth, err = o.auth(cmd); err != nil {
			return err
		}
		v := verification{limit: o.limit, progress: terminal.NewProgress(cmd.ErrOrStderr())}
		defer v.progress.End()
		for i, side := range []struct {
			c    *connect.Connector
			name string
		}{{here, "this cluster"}, {there, "the other cluster"}} {
			client, err := side.c.Open(side.c.Spec.Endpoints...)
			if err != nil {
				return err
			}
			defer client.Close()
			v.sides[i] = comparedCluster{name: side.name, client: client, connector: side.c}
		}
		ctx, stop := here.CommandContext(cmd)
		defer stop()
		if err := v.run(ctx, o.rev); err != nil {
			return err
		}
		v.progress.End()
		if f.Globals.WriteOut == "json" {
			err = json.NewEncoder(cmd.OutOrStdout()).Encode(v.report)
		} else {
			err = v.report.print(cmd)
		}
		if err == nil && !v.report.Equal {
			return cmdline.WithExitCode(cmdline.ExitFailed, errors.New("the clusters do not hold the same"))
		}
		return err
	})
	return cmd
}

// verification compares two clusters.
type verification struct {
	sides    [2]comparedCluster
	limit    int
	progress *terminal.Progress
	report   verifyReport
}

type comparedCluster struct {
	name      string
	client    *clientv3.Client
	connector *connect.Connector
	header    *etcdserverpb.ResponseHeader // of the first read
	keys      int64
	outdated  bool // it has failed back to an etcd, and serves only serializable reads
}

// wrapError adds the cluster's name and the failed step to an error, and a hint if no member answered.
func (s *comparedCluster) wrapError(what string, err error) error {
	err = fmt.Errorf("%s: %s: %w", s.name, what, err)
	return &cmdline.Error{Code: cmdline.ExitFailed, Err: err, Hint: s.connector.Hint(err, s.connector.Spec.Endpoints, s.connector.Timeout)}
}

// count counts the keys at a revision, or for 0 at the latest one. A cluster
// that has handed its writes back to an etcd refuses linearizable reads; it is
// marked as outdated and read serializably.
func (s *comparedCluster) count(ctx context.Context, rev int64) (*clientv3.GetResponse, error) {
	options := []clientv3.OpOption{clientv3.WithFromKey(), clientv3.WithCountOnly(), clientv3.WithRev(rev)}
	answer, err := s.client.Get(ctx, "\x00", options...)
	if s.outdated = status.Code(err) == codes.FailedPrecondition; s.outdated {
		return s.client.Get(ctx, "\x00", append(options, clientv3.WithSerializable())...)
	}
	return answer, err
}

// run compares both clusters at rev, or with 0 at the latest revision that both have: by hash, key by key
// unless the hashes agree, and then leases, users and roles.
func (v *verification) run(ctx context.Context, rev int64) error {
	r := &v.report
	for i := range v.sides {
		s := &v.sides[i]
		asked, cancel := context.WithTimeout(ctx, s.connector.Timeout)
		answer, err := s.count(asked, 0)
		cancel()
		if err != nil {
			return s.wrapError("read the latest revision", err)
		}
		s.header, r.Latest[i] = answer.Header, answer.Header.Revision
		r.Revision = min(r.Latest[0], r.Latest[i])
	}
	if err := v.checkDistinct(ctx); err != nil {
		return err
	}
	if rev > r.Revision {
		return cmdline.WithExitCode(cmdline.ExitFailed, fmt.Errorf("revision %d is not there yet: this cluster is at revision %d, the other at %d", rev, r.Latest[0], r.Latest[1]))
	}
	r.Revision = cmp.Or(rev, r.Revision)
	for i := range v.sides {
		s := &v.sides[i]
		answer, err := s.count(ctx, r.Revision)
		if err != nil {
			return s.wrapError(fmt.Sprintf("read at revision %d", r.Revision), err)
		}
		s.keys = answer.Count
	}
	r.Keys = v.sides[0].keys
	same, err := v.sameHash(ctx)
	if err == nil && !same {
		err = v.compareKeys(ctx)
	}
	if err == nil {
		err = v.compareList(ctx, "lease", leaseList)
	}
	if err == nil {
		err = v.compareList(ctx, "user", userList)
	}
	if err == nil {
		err = v.compareList(ctx, "role", roleList)
	}
	r.Equal = r.Total == 0
	return err
}

// sameHash reports whether both sides have the same hash of all keys. If they were compacted at different revisions, it
// asks the side with the lower one for the hash that it would have after the later compaction. Only Holdfast can answer
// that. If neither side can, the result is false, and the keys are compared.
func (v *verification) sameHash(ctx context.Context) (bool, error) {
	r := &v.report
	if v.sides[0].keys == 0 && v.sides[1].keys == 0 {
		return true, nil // etcd's hash of an empty store includes data that is not deleted yet
	}
	v.progress.Set("computing the hashes at revision %d", r.Revision)
	var hashes [2]*keysHash
	for i := range v.sides {
		var err error
		if hashes[i], err = v.sides[i].hash(ctx, r.Revision, 0); err != nil {
			return false, err
		}
		if hashes[i] == nil {
			return false, nil
		}
	}
	if hashes[0].compacted != hashes[1].compacted {
		earlier := 0
		if hashes[1].compacted < hashes[0].compacted {
			earlier = 1
		}
		later := hashes[1-earlier].compacted
		again, err := v.sides[earlier].hash(ctx, r.Revision, later)
		if err != nil || again == nil {
			return false, err
		}
		hashes[earlier] = again
	}
	if hashes[0].hash != hashes[1].hash {
		return false, nil
	}
	r.Hash = fmt.Sprintf("%08x", hashes[0].hash)
	return true, nil
}

// keysHash is etcd's hash of all keys, with the compacted revision on which it depends.
type keysHash struct {
	hash      uint32
	compacted int64
}

// hash returns the cluster's HashKV hash at a revision, or nil if it has none that can be compared. If
// compacted is not 0, it is the hash as after a compaction at that revision, which only Holdfast can compute.
// An etcd is asked with HashKV itself.
func (s *comparedCluster) hash(ctx context.Context, rev, compacted int64) (*keysHash, error) {
	h, err := holdfastpb.NewClusterClient(s.client.ActiveConnection()).Hash(ctx, &holdfastpb.HashRequest{Revision: rev, Compacted: compacted})
	switch {
	case err == nil && h.Unordered: // the order of changes in old revisions is unknown, so an etcd's hash would differ
		return nil, nil
	case err == nil:
		return &keysHash{h.Hash, h.Compacted}, nil
	case status.Code(err) == codes.OutOfRange:
		return nil, nil // compacted in the meantime, or at a later revision than requested
	case status.Code(err) != codes.Unimplemented && status.Code(err) != codes.Unknown:
		return nil, s.wrapError("hash the keys", err)
	case compacted != 0:
		return nil, nil
	}
	// The hash blocks writes on an etcd member, so prefer one that does not lead.
	endpoint, err := s.followerEndpoint(ctx)
	if err != nil {
		return nil, err
	}
	answer, err := s.client.HashKV(ctx, endpoint, rev)
	if status.Code(err) == codes.OutOfRange || err == nil && answer.CompactRevision >= rev {
		return nil, nil // at the compacted revision, the hash depends on the version of etcd
	}
	if err != nil {
		return nil, s.wrapError("hash the keys", err)
	}
	return &keysHash{answer.Hash, answer.CompactRevision}, nil
}

// followerEndpoint returns an endpoint whose member does not lead. If there is none, it returns any
// endpoint that answers.
func (s *comparedCluster) followerEndpoint(ctx context.Context) (string, error) {
	var found string
	var failures error
	for _, endpoint := range s.client.Endpoints() {
		asked, cancel := context.WithTimeout(ctx, s.connector.Timeout)
		answer, err := s.client.Status(asked, endpoint)
		cancel()
		if err != nil {
			failures = errors.Join(failures, err)
			continue
		}
		if found = endpoint; answer.Leader != answer.Header.MemberId {
			break
		}
	}
	if found == "" {
		return "", s.wrapError("get the status of a member", failures)
	}
	return found, nil
}
