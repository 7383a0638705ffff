package e2e

import (
	"cmp"
	"io"
	"net/http"
	"regexp"
	"strings"
	"testing"

	"holdfast/internal/cli/cmdline"
	"holdfast/internal/testkit/servertest"
)

// follow types a line that fails, and then the line to which its one hint leads. It returns the output of that.
func (c *advisedCluster) follow(line string) string {
	c.t.Helper()
	return c.script(c.take(c.script("! "+line), `Did you mean:\n  (.*)`))
}

// The command of another tool leads to a line that does its job.
func TestHintsForOtherToolsIntegration(t *testing.T) {
	inShapes(t, func(c *advisedCluster) {
		c.script("holdfast put /apple 1 && holdfast put /session alive --ttl=10m")
		const leaseInTable = `alive.*\b([0-9a-f]{12,16})\b`
		for _, line := range []string{"ttl", "TTL", "lease timetolive"} {
			lease := c.take(c.follow("holdfast "+line+" /session"), leaseInTable)
			second := c.take(c.script("! holdfast "+line+" /session"), `left:\n  (.*)`)
			c.take(c.script(strings.Replace(second, "LEASE", lease, 1)), `TTL\(600s\), remaining`)
		}
		c.follow("holdfast expire /session 900")
		lease := c.take(c.script("holdfast get /session -w table"), leaseInTable)
		c.take(c.script("! holdfast lease ttl "+lease), `did you mean timetolive\?`)
		c.take(c.script("holdfast lease timetolive "+lease), `TTL\(900s\)`)

		for line, want := range map[string]string{
			"kv get -recurse /app": "^/app/a\n1\n$", "get --recursive /app/": "^/app/a\n1\n$",
			"kv get -keys /app": "^/app/a\n\n$", "get -keys /app": "^/app/a\n\n$", "ls -r /app": "^/app/a\n\n$",
			"rm --recursive /app": "^1\n$", "rm -rf /app": "^1\n$", "kv delete -recurse /app": "^1\n$",
			"del /app --recursive": "^1\n$", "rm -fr /app": "^1\n$", "rm -r -f /app": "^1\n$",
			"ls --recursive": "^/app/a\n\n/apple\n",
		} {
			c.script("holdfast put /app/a 1")
			c.take(c.follow("holdfast "+line), want)
		}
		watch := c.take(c.script("! holdfast watch --recursive /app"), `Did you mean:\n  (.*)`)
		c.take(c.script("timeout 60 "+watch+" --rev=1 -- sh -c 'kill $PPID' || true"), "PUT\n/app/a\n")
		c.take(c.script("holdfast del /apple && holdfast del /session && holdfast del /app/a"), "^1\n1\n")

		// The line reaches the same cluster, and shows no password.
		endpoint := c.Members[0].ClientURL()
		printed := c.script("! holdfast --endpoints " + endpoint + " rm -r /app --user root:hidden")
		c.take(printed, regexp.QuoteMeta("holdfast --endpoints="+endpoint+" --user=root del --prefix /app/\n"))

		c.mustLack(c.script("! holdfast rm -r ''"), "--prefix")
		for _, line := range []string{"rm a b", "mget a b", "setex a 5 b", "rmdir /app", "scan 0",
			"serve --port=1", "serve --host=a", "ls --keys", "get a --port=1", "rm -rf /app /logs", "rm a c --yes",
			"keys '*'", "rm -rf '/app/*'"} {
			c.mustLack(c.script("! holdfast "+line), "id you mean")
		}
	}, clusterShape{members: 1}, clusterShape{members: 1, peers: true, passwords: true})
}

// Each word of another tool leads to a command that works with the same arguments.
func TestSynonymsIntegration(t *testing.T) {
	// A use has % for the word. prepare runs first, and output is a pattern.
	type use struct{ prepare, line, output string }
	const grant = "id=$(holdfast lease grant 60 | cut -d' ' -f2)"
	const saveContext = "holdfast context save a --endpoints=$HOLDFASTCTL_ENDPOINTS"
	uses := map[string]use{
		"put":           {"", "% /k v", "OK"},
		"get":           {"holdfast put /k v", "% /k", "/k\nv"},
		"del":           {"holdfast put /k v", "% /k", "(?m)^1$"},
		"ls":            {"holdfast put /k v", "% /", "/k"},
		"find":          {"holdfast put /k v", "% k", "/k"},
		"du":            {"", "%", "mine"},
		"watch":         {"", "% /k --rev=1 -- sh -c 'kill $PPID' || true", "PUT"},
		"txn":           {"", `% <<< $'\nput /k v\n\n'`, "SUCCESS"},
		"load":          {"holdfast export /k > file; holdfast del /k", "% file --yes && holdfast get /k", "/k\nv"},
		"export":        {"", "% /k", "/k"},
		"backup":        {"", "% backups", "Saved"},
		"serve":         {"", "% --version", "Version"},
		"status":        {"", "% || true", "only voting member is up"},
		"events":        {"", "%", "started"},
		"context":       {saveContext, "% list", "127.0.0.1"},
		"undelete":      {"holdfast del /k", "% /k --yes && holdfast get /k", "/k\nv"},
		"lease":         {"", "% list", "found"},
		"member list":   {"", "%", "started"},
		"member remove": {"id=$(" + addLearner + ")", "% $id", "removed"},
		"list":          {"holdfast role add listed", "role %", "listed"},
		"new":           {"", "secret % fresh.secret", "fresh.secret"},
		"add":           {"", "role % added", "created"},
		"grant":         {"", "lease % 60", "granted"},
		"delete":        {"holdfast role add r", "role % r", "deleted"},
		"remove":        {"id=$(" + addLearner + ")", "member % $id", "removed"},
		"revoke":        {grant, "lease % $id", "revoked"},
		"keep-alive":    {grant, "lease % $id --once", "keepalived"},
		"timetolive":    {grant, "lease % $id", "remaining"},
		"passwd":        {"holdfast user add u:old", "user % u --interactive=false", "updated"},
		"use":           {saveContext, "context % a", "current context"},
	}
	inShapes(t, func(c *advisedCluster) {
		c.login = append(c.login, "HOME="+c.t.TempDir(), "UNUSED_PEER=http://"+servertest.FreeAddress(c.t))
		for _, row := range cmdline.Synonyms {
			u, known := uses[row.Command]
			if !known {
				c.t.Fatalf("no line shows that the hint %q works", row.Command)
			}
			group, _, _ := strings.Cut(u.line, "%")
			word, _, _ := strings.Cut(row.Words, " ") // the others differ only in the table
			c.take(c.script("! holdfast "+group+word), "did you mean "+row.Command+`\?`)
			line := "holdfast " + strings.Replace(u.line, "%", row.Command, 1)
			c.take(c.script(cmp.Or(u.prepare, "true")+"; "+line), u.output)
		}
		c.script("holdfast del /k")
	}, clusterShape{members: 1})
}

// addLearner prints the id of a new learner that never starts.
const addLearner = "holdfast member add l --learner --peer-urls=$UNUSED_PEER | awk '/^Member/ {print $2}'"

// "compact" works as in etcdctl, and no other abbreviation does.
func TestCompactIsAnAliasIntegration(t *testing.T) {
	inShapes(t, func(c *advisedCluster) {
		c.take(c.script("holdfast compact 5"), "compacted revision 5")
		c.take(c.script("! holdfast compac 6"), "unknown command")
	}, clusterShape{members: 1})
}

// Without TLS, "console" prints the address at which the console answers.
func TestConsoleWithoutTLSIntegration(t *testing.T) {
	inShapes(t, func(c *advisedCluster) {
		answer, err := http.Get(c.take(c.script("holdfast console"), `http://\S+`))
		c.must(err)
		defer answer.Body.Close()
		page, err := io.ReadAll(answer.Body)
		c.must(err)
		c.take(string(page), "The console needs JavaScript")
		c.take(c.script("! holdfast console --endpoints="+servertest.FreeAddress(c.t)), "no endpoint answers")
		c.restart(c.Members[0], "--console=off")
		c.take(c.script("! holdfast console"), "no endpoint has a console")
	}, clusterShape{members: 1})
}
