package main

import (
	"context"
	"encoding/base64"
	"errors"
	"fmt"
	"net/http"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"time"

	clientv3 "go.etcd.io/etcd/client/v3"

	"holdfast/internal/testkit/launch"
)

const (
	// rowTimeout is the time limit of a row with its preparation.
	rowTimeout = 10 * time.Minute
	password   = "bench-password"
)

// trial is one run of the rows, at one member with one input.
type trial struct {
	input
	programs programs
	atEtcd   bool
	dir      string // in which the commands run
	cluster  *launch.Cluster
	member   *launch.Member
	copy     *launch.Member // of another cluster, for verify
	client   *clientv3.Client
	browser  *http.Client
	env      []string
	words    map[string]string
	ctx      context.Context // of the current row
}

// runTrial returns the cost of each row by its name.
func runTrial(ctx context.Context, p programs, in input, chosen []row, atEtcd bool) (costs map[string]cost, err error) {
	t := &trial{input: in, programs: p, atEtcd: atEtcd, ctx: ctx}
	if t.dir, err = os.MkdirTemp("", "commands"); err != nil {
		return nil, err
	}
	defer func() { err = errors.Join(err, t.close()) }()
	for version, name := range []string{"first.yaml", "second.yaml", "third.yaml"} {
		if !slices.ContainsFunc(chosen, func(r row) bool { return strings.Contains(r.line, name) }) {
			continue
		}
		if err := in.writeFile(t.path(name), byte(version+1)); err != nil {
			return nil, err
		}
	}
	if err := t.start(); err != nil {
		return nil, err
	}
	costs = map[string]cost{}
	for _, r := range chosen {
		if r.secure && !in.secure || atEtcd && r.etcd == notAtEtcd {
			continue
		}
		c, err := t.runRow(ctx, r)
		if err != nil {
			return nil, fmt.Errorf("%s with %d keys at %s: %w", r.name, in.keys, t.member.Server.Name, err)
		}
		if !atEtcd || r.etcd != fillsEtcd {
			costs[r.name] = c
		}
	}
	return costs, nil
}

func (t *trial) runRow(ctx context.Context, r row) (cost, error) {
	var cancel context.CancelFunc
	t.ctx, cancel = context.WithTimeout(ctx, rowTimeout)
	defer cancel()
	if err := t.prepareRow(r); err != nil {
		return cost{}, err
	}
	if t.member.Running() {
		status, err := t.client.Get(t.ctx, "/none")
		if err != nil {
			return cost{}, err
		}
		t.words["revision"] = fmt.Sprint(status.Header.Revision)
	}
	if r.page != "" {
		return t.measure(func() (cost, error) { return t.request(r) })
	}
	if r.run != nil {
		return t.measure(func() (cost, error) { return r.run(t, r) })
	}
	return t.measure(func() (cost, error) { return t.command(r) })
}

// start starts the member, and sets what the commands need to reach it.
func (t *trial) start() (err error) {
	config := launch.Config{Server: launch.Holdfast(t.programs.holdfast, "--console=write"), Size: 1, Dir: t.dir}
	if t.atEtcd {
		config.Server = launch.Etcd(t.programs.etcd)
	}
	config.Flags = t.memberFlags
	if t.secure {
		if config.TLS, err = launch.NewTLS(t.dir); err != nil {
			return err
		}
	}
	if t.cluster, err = launch.StartCluster(t.ctx, config); err != nil {
		return err
	}
	t.member = t.cluster.Members[0]
	if t.client, err = clientv3.New(t.cluster.ClientConfig()); err != nil {
		return err
	}
	encode := func(text string) string { return base64.StdEncoding.EncodeToString([]byte(text)) }
	t.words = map[string]string{
		"endpoint": t.member.ClientURL(), "data": t.member.Dir, "part": firstPart,
		"keys": fmt.Sprint(t.keys), "partKeys": fmt.Sprint(t.keys / parts), "first": t.key(0), "last": t.key(t.keys - 1),
		"first64": encode(t.key(0)), "prefix64": encode(prefix), "end64": encode(clientv3.GetPrefixRangeEnd(prefix)),
		"againstTrust": "", "againstUser": "", "destTrust": "", "destUser": "",
	}
	t.env = append(launch.Environment(), "XDG_CONFIG_HOME="+t.dir, "VISUAL=echo edited >")
	t.setOption("ENDPOINTS", t.member.ClientURL())
	t.setOption("COMMAND_TIMEOUT", rowTimeout.String())
	t.setOption("DIAL_TIMEOUT", "1m")
	if !t.secure {
		return nil
	}
	const login = "root:" + password
	t.setOption("CACERT", config.TLS.CertFile)
	t.setOption("USER", login)
	t.words["againstTrust"], t.words["againstUser"] = "--against-cacert="+config.TLS.CertFile, "--against-user="+login
	t.words["destTrust"], t.words["destUser"] = "--dest-cacert="+config.TLS.CertFile, "--dest-user="+login
	return t.enableUsers()
}

// setOption gives the clients of both systems a setting.
func (t *trial) setOption(name, value string) {
	t.env = append(t.env, "ETCDCTL_"+name+"="+value, "HOLDFASTCTL_"+name+"="+value)
}

func (t *trial) enableUsers() (err error) {
	var failures [5]error
	_, failures[0] = t.client.UserAdd(t.ctx, "root", password)
	_, failures[1] = t.client.RoleAdd(t.ctx, "root")
	_, failures[2] = t.client.UserGrantRole(t.ctx, "root", "root")
	_, failures[3] = t.client.AuthEnable(t.ctx)
	failures[4] = t.client.Close()
	if t.client = nil; errors.Join(failures[:]...) != nil {
		return errors.Join(failures[:]...)
	}
	t.cluster.LogIn("root", password)
	config := t.cluster.ClientConfig()
	config.Username, config.Password = "root", password
	t.client, err = clientv3.New(config)
	return err
}

func (t *trial) close() (err error) {
	if t.client != nil {
		err = t.client.Close()
	}
	if t.copy != nil {
		t.copy.Kill()
	}
	if t.cluster != nil {
		err = errors.Join(err, t.cluster.Close())
	}
	return errors.Join(err, os.RemoveAll(t.dir))
}

func (t *trial) path(name string) string { return filepath.Join(t.dir, name) }

var placeholder = regexp.MustCompile(`\{(\w+)\}`)

// expand replaces each {name} of a text with that word, after quote has been applied to it.
func (t *trial) expand(text string, quote func(string) string) string {
	return placeholder.ReplaceAllStringFunc(text, func(name string) string {
		word, known := t.words[name[1:len(name)-1]]
		if !known {
			return name // so the row fails, and shows the name
		}
		return quote(word)
	})
}

func unquoted(word string) string { return word }
