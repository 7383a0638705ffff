package client

import (
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"os/signal"
	"strings"
	"syscall"
	"time"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"
	"go.etcd.io/etcd/api/v3/v3rpc/rpctypes"
	clientv3 "go.etcd.io/etcd/client/v3"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/grpclog"
	"google.golang.org/grpc/status"

	"holdfast/internal/lib/shell"
	"holdfast/internal/lib/tlsconf"
)

// connector creates clients with the settings of one command.
type connector struct {
	spec        clientv3.ConfigSpec
	timeout     time.Duration     // time limit of one request
	log         *lastError        // nil if the client prints its own log
	failFastTLS bool              // a TLS error ends a request at once; etcd's tools wait for their timeout
	flags       []string          // the flags to reach the cluster, for commands that are printed
	secretFile  string            // of the cluster, or empty
	transfer    *transferProgress // progress of large answers
}

// connector reads the environment, checks the settings, and asks for a password if necessary. It
// sends nothing, except a DNS query for --discovery-srv.
func (f *program) connector(cmd *cobra.Command) (*connector, error) {
	if c := f.connected[cmd]; c != nil {
		return c, nil
	}
	if err := applyEnvironment(cmd); err != nil {
		return nil, err
	}
	g := f.globals
	stderr := cmd.ErrOrStderr()
	c := &connector{transfer: &transferProgress{pages: cmd.Flags().Lookup("limit") != nil}, timeout: g.commandTimeout, failFastTLS: cmd.Root().Name() == "holdfast"}
	switch {
	case g.debug:
		showSettings(cmd, stderr)
		grpclog.SetLoggerV2(grpclog.NewLoggerV2WithVerbosity(stderr, stderr, stderr, 4))
	case os.Getenv("ETCD_CLIENT_DEBUG") == "":
		c.log = &lastError{}
	}
	for _, file := range []struct{ name, value string }{{"cert", g.cert}, {"key", g.key}, {"cacert", g.cacert}, {"secret-file", g.secretFile}} {
		if file.value == "" && cmd.Flags().Changed(file.name) {
			return nil, badArguments("empty string is passed to --%s option", file.name)
		}
	}
	endpoints, err := g.discover(stderr)
	if err != nil {
		return nil, withExitCode(exitFailed, err)
	}
	auth, err := g.auth(cmd.InOrStdin(), stderr)
	if err != nil {
		return nil, withExitCode(exitFailed, err)
	}
	c.spec = clientv3.ConfigSpec{
		Endpoints:          endpoints,
		DialTimeout:        g.dialTimeout,
		KeepAliveTime:      g.keepaliveTime,
		KeepAliveTimeout:   g.keepaliveTimeout,
		MaxCallSendMsgSize: g.maxRequestBytes,
		MaxCallRecvMsgSize: g.maxRecvBytes,
		Secure: &clientv3.SecureConfig{
			Cert:               g.cert,
			Key:                g.key,
			Cacert:             tlsconf.WithSecret(g.cacert, g.secretFile),
			InsecureTransport:  g.insecureTransport,
			InsecureSkipVerify: g.insecureSkipTLS,
		},
		Auth: auth,
	}
	if !g.insecureDiscovery {
		c.spec.Secure.ServerName = g.discoverySRV
	}
	c.flags, c.secretFile = g.connectionFlags(cmd), g.secretFile
	return c, nil
}

// commandContext returns the context of a command without a time limit, unless --command-timeout is given.
// A signal ends it.
func (c *connector) commandContext(cmd *cobra.Command) (context.Context, context.CancelFunc) {
	ctx, stop := signal.NotifyContext(context.Background(), os.Interrupt, syscall.SIGTERM)
	if !cmd.Flags().Changed("command-timeout") {
		return ctx, stop
	}
	ctx, cancel := context.WithTimeout(ctx, c.timeout)
	return ctx, func() { cancel(); stop() }
}

// open returns a client of the given endpoints. It waits for a member only to log in.
func (c *connector) open(endpoints ...string) (*clientv3.Client, error) {
	spec := c.spec
	spec.Endpoints = endpoints
	cfg, err := tlsconf.NewClientConfig(&spec, nil)
	if err != nil {
		return nil, withExitCode(exitBadArguments, err)
	}
	if c.log != nil {
		cfg.Logger = c.log.logger()
	}
	cfg.DialOptions = append(cfg.DialOptions, c.transfer.dialOptions(cfg, endpoints)...)
	client, err := clientv3.New(*cfg)
	if err != nil {
		hint := c.hint(err, endpoints, c.spec.DialTimeout)
		if cfg.Username != "" && timedOut(err) { // a login has the time limit of a connection
			hint = strings.Replace(hint, "--command-timeout", "--dial-timeout", 1) +
				fmt.Sprintf(" The password was not refused. A login needs a quorum; \"%s\" works without one.", shell.ToCluster(c.flags, "status"))
		}
		return nil, &exitError{code: exitNoConnection, err: err, hint: hint}
	}
	return client, nil
}

// request calls do with a client of all endpoints and the time limit of one request. It adds the exit code and a hint
// to the error. With failFastTLS, a wrong TLS setting ends the request early and is returned as its cause.
func (c *connector) request(do func(ctx context.Context, client *clientv3.Client) error) error {
	client, err := c.open(c.spec.Endpoints...)
	if err != nil {
		return err
	}
	defer client.Close()
	ctx, cancel := context.WithTimeout(context.Background(), c.timeout)
	defer cancel()
	if c.failFastTLS {
		refusable, refuse := context.WithCancelCause(ctx)
		defer refuse(nil)
		go c.cancelOnTLSError(refusable, client, refuse)
		ctx = refusable
	}
	err = do(ctx, client)
	if err == nil {
		return nil
	}
	if refusal, ok := errors.AsType[*exitError](context.Cause(ctx)); ok {
		return refusal
	}
	return c.wrapError(err, c.timeout)
}

// noSpaceHint names the settings that may have caused NOSPACE. The error itself has etcd's
// text, because clients compare it. The placeholder is a command.
const noSpaceHint = "A member has less free disk space than --min-free-bytes, or as much live data as --quota-backend-bytes allows. " +
	"Free up space there: delete keys and compact, or enlarge the disk. \"%s\" says which it is."

// hint returns advice for err if no member answered or if there is no space. Other errors explain
// themselves, and have no hint.
func (c *connector) hint(err error, endpoints []string, waited time.Duration) string {
	if errors.Is(err, rpctypes.ErrNoSpace) {
		return fmt.Sprintf(noSpaceHint, shell.ToCluster(c.flags, "endpoint", "status", "--cluster"))
	}
	if !timedOut(err) {
		return ""
	}
	var cause string
	if c.log != nil && c.log.text() != "" {
		cause = ": " + c.log.text()
	}
	if memberLost(err) {
		return fmt.Sprintf("No answer from %s%s. The connection has failed, or the member has stopped. Check that a member serves clients there, or try others with --endpoints.",
			strings.Join(endpoints, ", "), cause)
	}
	if hint := c.transfer.hint(waited); hint != "" {
		return hint
	}
	return fmt.Sprintf("No answer from %s within %v%s. Check that a member serves clients there, try others with --endpoints, or wait longer with --command-timeout.",
		strings.Join(endpoints, ", "), waited, cause)
}

// timedOut reports whether err means that no member has answered in time.
func timedOut(err error) bool {
	code := status.Code(err)
	return errors.Is(err, context.DeadlineExceeded) || code == codes.DeadlineExceeded || code == codes.Unavailable
}

// memberLost reports whether err means that the connection has failed or the member has stopped. More time does not help then.
func memberLost(err error) bool {
	s := status.Convert(err)
	return s.Code() == codes.Unavailable && (!strings.Contains(s.Message(), "etcdserver: ") || strings.HasSuffix(s.Message(), "etcdserver: server stopped"))
}

// discover returns the endpoints: those from DNS if a domain is given, otherwise those of the flag.
func (g *globals) discover(stderr io.Writer) ([]string, error) {
	var endpoints []string
	if g.discoverySRV != "" {
		found, err := FromDNS(g.discoverySRV, g.discoverySRVName)
		if err != nil {
			return nil, err
		}
		for _, endpoint := range found.Endpoints {
			if !g.insecureDiscovery && strings.HasPrefix(endpoint, "http://") {
				fmt.Fprintf(stderr, "ignoring discovered insecure endpoint %q\n", endpoint)
				continue
			}
			endpoints = append(endpoints, endpoint)
		}
	}
	if len(endpoints) > 0 {
		return endpoints, nil
	}
	for _, endpoint := range g.endpoints {
		endpoints = append(endpoints, strings.TrimSpace(endpoint))
	}
	return endpoints, nil
}

// auth returns the credentials to log in, or nil for none. A token has precedence over a user.
func (g *globals) auth(stdin io.Reader, stderr io.Writer) (*clientv3.AuthConfig, error) {
	switch {
	case g.token != "":
		return &clientv3.AuthConfig{Token: g.token}, nil
	case g.user == "":
		return nil, nil
	case g.password != "":
		return &clientv3.AuthConfig{Username: g.user, Password: g.password}, nil
	}
	name, password, given := strings.Cut(g.user, ":")
	if !given {
		var err error
		if password, err = askPassword(stdin, stderr); err != nil {
			return nil, err
		}
	}
	return &clientv3.AuthConfig{Username: name, Password: password}, nil
}

// showSettings prints the settings in the form of environment variables, without secrets.
func showSettings(cmd *cobra.Command, stderr io.Writer) {
	cmd.Flags().VisitAll(func(f *pflag.Flag) {
		if f.Annotations[settingAnnotation] == nil {
			return
		}
		value := f.Value.String()
		switch f.Name {
		case "password", "auth-jwt-token":
			if value != "" {
				value = "(hidden)"
			}
		case "user":
			if name, _, given := strings.Cut(value, ":"); given {
				value = name + ":(hidden)"
			}
		}
		fmt.Fprintf(stderr, "%s=%v\n", envName(envPrefixes[0], f.Name), value)
	})
}

// runRequest calls do with a client, the printer P of the chosen format, and a context that has the
// time limit of one request.
func runRequest[P any](f *program, cmd *cobra.Command, do func(context.Context, *clientv3.Client, P) error) error {
	c, err := f.connector(cmd)
	if err != nil {
		return err
	}
	p, err := printerOf[P](f.globals, cmd)
	if err != nil {
		return err
	}
	return c.request(func(ctx context.Context, client *clientv3.Client) error { return do(ctx, client, p) })
}

// requestCommand returns a command that takes n arguments and passes them to do through runRequest.
// usage is the error text for another number of arguments.
func requestCommand[P any](f *program, use, short string, n int, usage string, do func(context.Context, *clientv3.Client, P, []string) error) *cobra.Command {
	return &cobra.Command{Use: use, Short: short, RunE: action(func(cmd *cobra.Command, args []string) error {
		if len(args) != n {
			return badArguments("%s", usage)
		}
		return runRequest(f, cmd, func(ctx context.Context, client *clientv3.Client, p P) error { return do(ctx, client, p, args) })
	})}
}

// at returns a copy of c for one endpoint.
func (c *connector) at(endpoint string) *connector {
	one := *c
	one.spec.Endpoints = []string{endpoint}
	return &one
}

// wrapError adds the exit code and a hint to the error of a request. It returns nil, and an error
// that has an exit code, unchanged.
func (c *connector) wrapError(err error, waited time.Duration) error {
	if _, ok := errors.AsType[*exitError](err); ok || err == nil {
		return err
	}
	return &exitError{code: exitFailed, err: err, hint: c.hint(err, c.spec.Endpoints, waited)}
}
