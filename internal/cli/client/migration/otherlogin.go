package migration

import (
	"errors"
	"fmt"
	"os"
	"strings"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"
	clientv3 "go.etcd.io/etcd/client/v3"

	"holdfast/internal/cli/cmdline"
	"holdfast/internal/cli/connect"
	"holdfast/internal/cli/terminal"
	"holdfast/internal/lib/charset"
)

// otherLogin has the flags for the user and the certificates at a second cluster, such as --to-user.
type otherLogin struct {
	prefix               string
	user, password, file string
	cert, key, cacert    string
}

// register adds the flags with a prefix. cluster and whose describe the cluster and the user in their help.
func (l *otherLogin) register(flags *pflag.FlagSet, prefix, cluster, whose string) {
	l.prefix = prefix
	flags.StringVar(&l.cert, prefix+"-cert", "", "`file` of the client's certificate for "+cluster+" (PEM)")
	flags.StringVar(&l.key, prefix+"-key", "", "`file` of the client's private key for "+cluster+" (PEM)")
	flags.StringVar(&l.cacert, prefix+"-cacert", "", "`file` of the trusted CA certificates for "+cluster+" (PEM)")
	flags.StringVar(&l.user, prefix+"-user", "", whose+", as `name[:password]`; without a password it is asked for")
	flags.StringVar(&l.password, prefix+"-password", "", "password of that user; then --"+prefix+"-user holds only the name (variable "+connect.EnvName(connect.EnvPrefixes[0], prefix+"-password")+")")
	flags.StringVar(&l.file, prefix+"-password-file", "", "`file` with the password of that user")
	flags.Lookup(prefix + "-password").Annotations = map[string][]string{connect.SettingAnnotation: {"true"}}
}

// auth returns the credentials for the second cluster, or nil for none. A
// password without a user is that of root. A password from the environment
// yields to one in the password file or in user:password.
func (l *otherLogin) auth(cmd *cobra.Command) (*clientv3.AuthConfig, error) {
	g := connect.Globals{User: l.user, Password: l.password}
	if g.Password == os.Getenv(connect.EnvName(connect.EnvPrefixes[0], l.prefix+"-password")) && (l.file != "" || strings.Contains(l.user, ":")) {
		g.Password = ""
	}
	if l.file != "" {
		if g.Password != "" {
			return nil, cmdline.BadArguments("give either --%s-password or --%[1]s-password-file", l.prefix)
		}
		var err error
		if g.Password, err = readPasswordFile(l.file); err != nil {
			return nil, cmdline.BadArguments("--%s-password-file: %w", l.prefix, err)
		}
	}
	if g.User == "" && g.Password != "" {
		g.User = "root"
	}
	auth, err := g.Auth(g.User, cmd.InOrStdin(), cmd.ErrOrStderr())
	if errors.Is(err, terminal.ErrNoPassword) { // its advice names the flags for this cluster
		err = fmt.Errorf("%w; give it with --%s-password-file", terminal.ErrNoPassword, l.prefix)
	}
	return auth, err
}

// readPasswordFile returns the text of a file without its line end.
func readPasswordFile(path string) (string, error) {
	f, err := os.Open(path)
	if err != nil {
		return "", err
	}
	defer f.Close()
	password, err := charset.ReadPassword(f)
	if err == nil && password == "" {
		err = fmt.Errorf("%s is empty", path)
	}
	return password, err
}
