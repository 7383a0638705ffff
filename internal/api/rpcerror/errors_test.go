package rpcerror

import (
	"context"
	"errors"
	"fmt"
	"go/ast"
	"go/parser"
	"go/token"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"go.etcd.io/etcd/api/v3/v3rpc/rpctypes"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"
)

// refusalTexts returns the codes of the API's refusals by text.
func refusalTexts(t *testing.T) map[string]string {
	t.Helper()
	data, err := os.ReadFile("testdata/refusals.txt")
	if err != nil {
		t.Fatal(err)
	}
	texts := make(map[string]string)
	for line := range strings.Lines(string(data)) {
		line = strings.TrimSpace(line)
		if line == "" || strings.HasPrefix(line, "#") {
			continue
		}
		code, text, _ := strings.Cut(line, " ")
		texts[text] = code
	}
	return texts
}

// Every row of the table has a code and a text from the API's list, or is one of the three whose text
// has no prefix.
func TestTableHoldsTheTextsOfTheAPI(t *testing.T) {
	texts := refusalTexts(t)
	texts["RangeStream does not support custom sort orders"] = "Unimplemented"
	texts["RangeStream does not support revision filters"] = "Unimplemented"
	texts[status.Convert(errFollowing).Message()] = "FailedPrecondition"
	seen := make(map[error]bool)
	for _, row := range etcdErrors {
		s, ok := status.FromError(row.etcds)
		if !ok {
			t.Fatalf("%v maps to %v, which is no status", row.ours, row.etcds)
		}
		if code := texts[s.Message()]; code != s.Code().String() {
			t.Errorf("%v maps to %v %q; the list has code %q for this text", row.ours, s.Code(), s.Message(), code)
		}
		if seen[row.ours] {
			t.Errorf("%v is in the table twice", row.ours)
		}
		seen[row.ours] = true
		if got := Status(fmt.Errorf("while doing something: %w", row.ours)); got != row.etcds {
			t.Errorf("wrapped, %v becomes %v, want %v", row.ours, got, row.etcds)
		}
	}
}

// The list agrees with etcd's own client, so that a mistake in the list is found.
func TestListAgreesWithTheClientLibrary(t *testing.T) {
	texts := refusalTexts(t)
	if len(texts) < 60 {
		t.Fatalf("the list has %d texts only", len(texts))
	}
	// Errors for which the client library has no name, or only on one side.
	unnamed := map[string]bool{
		"etcdserver: invalid client api version":                                     true,
		"etcdserver: watch canceled":                                                 true,
		"etcdserver: not capable":                                                    true,
		"etcdserver: cluster ID mismatch":                                            true,
		"etcdserver: revision of auth store is old":                                  true,
		"etcdserver: request canceled":                                               true,
		"etcdserver: context deadline exceeded":                                      true,
		"etcdserver: bad leader transferee":                                          true,
		"etcdserver: permission not given":                                           true,
		"etcdserver: request timed out, waiting for the applied index took too long": true,
	}
	for text, code := range texts {
		e, ok := rpctypes.Error(status.Error(codes.Unknown, text)).(rpctypes.EtcdError)
		if !ok {
			if !unnamed[text] {
				t.Errorf("the client library does not know %q", text)
			}
			continue
		}
		if e.Code().String() != code {
			t.Errorf("the list has %s for %q, the client library %v", code, text, e.Code())
		}
	}
}

// Every exported error of the packages below that a client could get is in the table.
func TestEverySentinelIsInTheTable(t *testing.T) {
	// Errors that never reach a client, with the reason.
	inside := map[string]string{
		"command.ErrWire":               "malformed has the words of gRPC for it",
		"command.ErrEntry":              "stops the member",
		"mvcc.ErrAnswerTooLarge":        "has a text of its own, with numbers",
		"mvcc.ErrClosed":                "a view is closed by its owner, the handler",
		"machine.ErrUnknownEntry":       "stops the member",
		"machine.ErrNewerMachine":       "the member does not start",
		"machine.ErrCursor":             "stops the member",
		"machine.ErrAlarmRecord":        "the member does not start",
		"machine.ErrBackups":            "the member does not start",
		"mvcc.ErrHistoryGone":           "a backup becomes a whole one, and says so",
		"mvcc.ErrImpossibleChange":      "an import fails, and says that its file is no snapshot",
		"mvcc.ErrNotPruned":             "versions are deleted one by one, and the log says so",
		"node.ErrTimeoutLeaderTransfer": "MoveLeader has the words for it, which are not among the API's",
		"node.ErrStarting":              "only other members get it",
		"node.ErrRemoved":               "the member ends by itself",
		"command.ErrMemberChange":       "no request makes such a change",
		"member.ErrNoMembers":           "a new cluster is described by flags, not by requests",
		"member.ErrNoPeerURL":           "as above",
		"member.ErrSameURL":             "as above",
		"member.ErrNotListed":           "it answers POST /join at the peer port",
		"member.ErrURLInUse":            "as above",
		"member.ErrNotSilent":           "as above",
		"command.ErrTenantChange":       "the service checks the request first, and has its own words",
		"command.ErrAccessLoad":         "the service checks the request first, and has its own words",
		"auth.ErrLoadOutdated":          "operators get its own words",
		"auth.ErrLoadRefused":           "operators get its own words",
		"auth.ErrRevocations":           "only a member's own task proposes revocations",
		"member.ErrArbiterSwitch":       "only the leader's own task switches the arbiter",
		"command.ErrReplay":             "no request repeats revisions of another store",
		"command.ErrFollowOp":           "no request makes such a command",
		"machine.ErrFollowingRecord":    "the member does not start",
		"machine.ErrEpoch":              "operators get its own words",
		"machine.ErrGap":                "as for command.ErrReplay",
		"machine.ErrDiffers":            "as for command.ErrReplay",
		"machine.ErrAttempt":            "operators get its own words",
		"machine.ErrNotFinal":           "operators get its own words",
		"machine.ErrTooManyFences":      "operators get its own words",
		"node.ErrOldMachine":            "operators get its own words",
		"machine.ErrAuthChanged":        "the command is authorised and proposed anew",
		"mvcc.ErrLarge":                 "the answer is sent from a view instead",
		"auth.ErrRecord":                "the member does not start",
		"lease.ErrRecord":               "stops the member",
		"member.ErrRecord":              "stops the member",
	}
	inTable := make(map[string]bool)
	for _, name := range tableNames(t) {
		inTable[name] = true
	}
	for _, dir := range []string{"state/command", "state/mvcc", "state/machine", "state/lease", "state/auth", "state/member", "cluster/node"} {
		for _, name := range sentinels(t, filepath.Join("../..", dir)) {
			full := filepath.Base(dir) + "." + name
			if !inTable[full] && inside[full] == "" {
				t.Errorf("%s has no row in the table of refusals", full)
			}
		}
	}
}

// tableNames returns the names in the first column of the table.
func tableNames(t *testing.T) (names []string) {
	file, err := parser.ParseFile(token.NewFileSet(), "errors.go", nil, 0)
	if err != nil {
		t.Fatal(err)
	}
	ast.Inspect(file, func(n ast.Node) bool {
		if s, ok := n.(*ast.SelectorExpr); ok {
			if x, ok := s.X.(*ast.Ident); ok {
				names = append(names, x.Name+"."+s.Sel.Name)
			}
		}
		return true
	})
	return names
}

// sentinels returns the exported variables of a package whose names begin with Err.
func sentinels(t *testing.T, dir string) (names []string) {
	files, err := filepath.Glob(filepath.Join(dir, "*.go"))
	if err != nil {
		t.Fatal(err)
	}
	for _, path := range files {
		if strings.HasSuffix(path, "_test.go") {
			continue
		}
		file, err := parser.ParseFile(token.NewFileSet(), path, nil, 0)
		if err != nil {
			t.Fatal(err)
		}
		for _, d := range file.Decls {
			g, ok := d.(*ast.GenDecl)
			if !ok || g.Tok != token.VAR {
				continue
			}
			for _, spec := range g.Specs {
				for _, name := range spec.(*ast.ValueSpec).Names {
					if strings.HasPrefix(name.Name, "Err") {
						names = append(names, name.Name)
					}
				}
			}
		}
	}
	return names
}

// The end of a context gives the same error as in etcd: a command may still be applied, and a read
// has only ended.
func TestEndedContexts(t *testing.T) {
	for _, c := range []struct {
		err  error
		tell func(error) error
		code codes.Code
		text string
	}{
		{context.Canceled, ProposalFailed, codes.Canceled, "etcdserver: request canceled"},
		{context.DeadlineExceeded, ProposalFailed, codes.Unavailable, "etcdserver: request timed out"},
		{context.Canceled, Status, codes.Canceled, "context canceled"},
		{context.DeadlineExceeded, Status, codes.DeadlineExceeded, "context deadline exceeded"},
		{errors.New("something else"), Status, codes.Unknown, "something else"},
	} {
		s, _ := status.FromError(c.tell(fmt.Errorf("wait: %w", c.err)))
		want := c.text
		if c.code == codes.Unknown {
			want = "wait: " + want
		}
		if s.Code() != c.code || s.Message() != want {
			t.Errorf("%v becomes %v %q, want %v %q", c.err, s.Code(), s.Message(), c.code, want)
		}
	}
}
