package e2e

import (
	"encoding/json"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"strings"
	"syscall"
	"testing"

	clientv3 "go.etcd.io/etcd/client/v3"

	"holdfast/internal/testkit/launch"
	"holdfast/internal/testkit/ledger"
	"holdfast/internal/testkit/servertest"
)

// clusterShape is what the tests of remedies vary.
type clusterShape struct {
	members          int
	peers, passwords bool
}

// advisedCluster is a cluster whose operator types what Holdfast prints.
type advisedCluster struct {
	*launch.Cluster
	clusterShape
	t            *testing.T
	shell        *commandRunner
	login        []string // variables of the operator's shell
	acknowledged ledger.Keys
}

// inAllShapes runs a story on clusters that have each pair of properties. Afterwards each member must restart, and
// have exactly the acknowledged keys.
func inAllShapes(t *testing.T, story func(*advisedCluster)) {
	t.Parallel()
	for _, shape := range []clusterShape{{1, true, false}, {1, false, true}, {3, true, true}, {3, false, false}} {
		t.Run(fmt.Sprintf("%+v", shape), func(t *testing.T) {
			t.Parallel()
			c := startAdvised(t, shape)
			story(c)
			c.awaitFinding("")
			for _, m := range c.Members {
				c.restart(m)
				c.checkLedger(m)
			}
		})
	}
}

func startAdvised(t *testing.T, shape clusterShape) *advisedCluster {
	c := &advisedCluster{clusterShape: shape, t: t, acknowledged: ledger.Keys{},
		shell: &commandRunner{t: t, dir: t.TempDir(), bin: t.TempDir()}}
	c.must(os.Symlink(servertest.Binary(t), filepath.Join(c.shell.bin, "holdfast")))
	config := launch.Config{Size: shape.members, Listed: shape.peers, Flags: []string{"--bcrypt-cost=4"}}
	if shape.peers {
		var err error
		config.TLS, err = launch.NewSecret(launch.Holdfast(servertest.Binary(t)), t.TempDir())
		c.must(err)
		c.login = append(c.login, "HOLDFASTCTL_SECRET_FILE="+config.TLS.SecretFile)
	}
	c.Cluster = servertest.NewCluster(t, config)
	c.must(c.Start(within(t)))
	if shape.passwords {
		c.types("holdfast user add root:password")
		c.types("holdfast auth enable")
		c.LogIn("root", "password")
		c.login = append(c.login, "HOLDFASTCTL_USER=root:password")
	}
	for i := range 25 {
		key := fmt.Sprint("/it's mine/config-", i)
		_, err := c.Members[0].Put(within(t), key, key)
		c.must(err)
		c.acknowledged.Put(key, []byte(key), 1) // a key that comes back has another revision
	}
	return c
}

func (c *advisedCluster) must(err error) {
	c.t.Helper()
	if err != nil {
		c.t.Fatal(err)
	}
}

// command returns a line in the operator's shell, which reaches the first member.
func (c *advisedCluster) command(line string) *exec.Cmd {
	cmd := c.shell.command(line, append([]string{"HOLDFASTCTL_ENDPOINTS=" + c.Members[0].ClientURL(),
		"HOLDFASTCTL_DIAL_TIMEOUT=30s"}, c.login...)...)
	cmd.Stdin = strings.NewReader("password\n") // a printed command has only the user's name
	return cmd
}

func (c *advisedCluster) types(line string) string {
	c.t.Helper()
	out, err := c.command(line).CombinedOutput()
	if err != nil {
		c.t.Fatalf("%s\n%v: %s", line, err, out)
	}
	return string(out)
}

// take returns the last group of a pattern in a printed text.
func (c *advisedCluster) take(text, pattern string) string {
	c.t.Helper()
	found := regexp.MustCompile(pattern).FindStringSubmatch(text)
	if found == nil {
		c.t.Fatalf("this lacks %s:\n%s", pattern, text)
	}
	return found[len(found)-1]
}

func (c *advisedCluster) mustLack(text string, parts ...string) {
	c.t.Helper()
	for _, part := range parts {
		if strings.Contains(text, part) {
			c.t.Fatalf("this must not have %q:\n%s", part, text)
		}
	}
}

// awaitFinding waits until status leads with a finding, and returns its steps and its next command. Without a finding,
// all members must vote.
func (c *advisedCluster) awaitFinding(id string) (steps, next string) {
	c.t.Helper()
	var a answer
	defer func() { c.t.Logf("status: %+v", a.Verdict) }()
	waitFor(c.t, "the finding "+id, func() bool {
		out, _ := c.command("holdfast status -w json").Output() // the exit code is the health
		a = answer{}
		return json.Unmarshal(out, &a) == nil && a.Verdict.Finding == id &&
			(id != "" || strings.Count(string(out), `"learner":false`) == c.members)
	})
	for _, step := range a.Verdict.Steps {
		steps += step.Text + "\n"
	}
	return steps, a.Verdict.Next
}

func (c *advisedCluster) restart(m *launch.Member, flags ...string) {
	c.t.Helper()
	c.must(m.Stop(syscall.SIGTERM))
	m.Flags = append(m.Flags, flags...)
	c.must(m.Start())
	c.must(m.Ready(within(c.t)))
}

func (c *advisedCluster) connect(m *launch.Member) *clientv3.Client {
	config := c.ClientConfig(m)
	if c.passwords {
		config.Username, config.Password = "root", "password"
	}
	client, err := clientv3.New(config)
	c.must(err)
	c.t.Cleanup(func() { _ = client.Close() })
	return client
}

func (c *advisedCluster) checkLedger(m *launch.Member) {
	r, err := c.connect(m).Get(within(c.t), "/", clientv3.WithPrefix())
	c.must(err)
	stored := ledger.Keys{}
	for _, kv := range r.Kvs {
		stored.Put(string(kv.Key), kv.Value, 1)
	}
	c.must(c.acknowledged.CheckEqual(stored))
}
