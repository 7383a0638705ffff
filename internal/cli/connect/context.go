package connect

import (
	"bytes"
	"cmp"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"maps"
	"os"
	"os/user"
	"path/filepath"
	"runtime"
	"slices"
	"strings"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"
	"go.yaml.in/yaml/v3"

	"holdfast/internal/cli/cmdline"
	"holdfast/internal/cli/keyfile"
	"holdfast/internal/cli/output"
	"holdfast/internal/cli/terminal"
	"holdfast/internal/lib/directory"
	"holdfast/internal/lib/lazy"
	"holdfast/internal/lib/shell"
)

// contextFlagNames are the flags that a context holds: where a cluster is, and who the client is there.
var contextFlagNames = append(slices.Clone(connectionFlagNames), "user", "password", "auth-jwt-token")

// contextName matches the names of contexts. They need no quotes in a shell.
var contextName = lazy.Regexp(`^[A-Za-z0-9][A-Za-z0-9_.@-]{0,63}$`)

// ContextName returns name if a context can have it, and otherwise another.
func ContextName(name string) string {
	if contextName().MatchString(name) {
		return name
	}
	return "cluster"
}

// contexts is the content of the file with a user's contexts.
type contexts struct {
	Current string                       `yaml:"current,omitempty"`
	Saved   map[string]map[string]string `yaml:"contexts"` // by name, the values of flags
}

// ContextsPath returns the path of that file, or "" for a user without a home directory.
func ContextsPath() string {
	dir, err := os.UserConfigDir()
	if err != nil {
		// systemd sets no HOME for root's services. Their commands must reach the same cluster as in root's shell.
		account, err := user.Current()
		if err != nil || !filepath.IsAbs(account.HomeDir) {
			return ""
		}
		dir = filepath.Join(account.HomeDir, cmp.Or(configFolders[runtime.GOOS], ".config"))
	}
	return filepath.Join(dir, "holdfast", "contexts.yaml")
}

// configFolders has the systems on which os.UserConfigDir is not .config in the home directory.
var configFolders = map[string]string{"darwin": "Library/Application Support", "windows": "AppData/Roaming"}

// readContexts reads the file of saved contexts, which are named sets of
// connection flags. A missing file has none.
func readContexts(path string) (*contexts, error) {
	all := &contexts{}
	text, err := keyfile.ReadText(path, 1<<20)
	if err == nil {
		decoder := yaml.NewDecoder(bytes.NewReader(text))
		decoder.KnownFields(true)
		for err = decoder.Decode(all); err == nil; {
			var further any
			if err = decoder.Decode(&further); further != nil { // it may have the current context
				err = errors.New("the file has a second document; remove the line --- before it")
			}
		}
	} else if _, inaccessible := os.Stat(path); inaccessible != nil { // also in the home of another user, after su
		err = nil
	}
	for name, flags := range all.Saved {
		for flag := range flags {
			if !slices.Contains(contextFlagNames, flag) {
				err = fmt.Errorf("the context %q has %q, which is not a flag for the connection", name, flag)
			}
		}
	}
	if err != nil && !errors.Is(err, io.EOF) {
		return nil, cmdline.BadArguments("the contexts in %s: %w", path, err)
	}
	if all.Saved == nil {
		all.Saved = map[string]map[string]string{}
	}
	return all, nil
}

// find returns the flags of a context.
func (all *contexts) find(name string) (map[string]string, error) {
	if flags, ok := all.Saved[name]; ok {
		return flags, nil
	}
	return nil, cmdline.BadArguments("there is no context %q; \"holdfast context list\" shows the saved ones", name)
}

// editContexts applies edit to the user's file of saved connection settings,
// which it creates if necessary. Only its owner can read it, because it may
// hold passwords.
func editContexts(cmd *cobra.Command, edit func(*contexts) error) error {
	path := ContextsPath()
	if path == "" {
		return cmdline.BadArguments("contexts need a home directory: set HOME or XDG_CONFIG_HOME")
	}
	if err := directory.CreateFile(path, nil, 0o600); err == nil {
		cmdline.WarnOfOwner(cmd, filepath.Dir(path))
	} else if !errors.Is(err, fs.ErrExist) {
		return err
	}
	return directory.UpdateFile(path, func(path string) ([]byte, error) {
		all, err := readContexts(path)
		if err == nil {
			err = edit(all)
		}
		if err != nil {
			return nil, err
		}
		return yaml.Marshal(all)
	})
}

// ApplySettings fills the flags that the command line leaves unset, first from environment variables and then
// from a saved context (a named set of connection flags). An explicit --context or --credentials overrides the
// variables for the connection. Without --context, a given endpoint or data directory disables the context.
func (g *Globals) ApplySettings(cmd *cobra.Command) error {
	flags := cmd.Flags()
	named := flags.Changed("context")
	g.namesCluster = named || HasEndpoints(cmd) || flags.Changed("discovery-srv")
	var ignored []string
	switch {
	case named && flags.Changed("credentials"):
		return cmdline.BadArguments("--context and --credentials each name a cluster and a login: give one of them")
	case named: // the variables are for another cluster; only a password is usually kept out of a context
		ignored = slices.DeleteFunc(slices.Clone(contextFlagNames), func(name string) bool { return name == "password" })
	case flags.Changed("credentials"):
		ignored = contextFlagNames
	}
	if err := ApplyEnvironment(cmd, ignored...); err != nil || flags.Lookup("context") == nil {
		return err
	}
	if !named && (HasEndpoints(cmd) || flags.Changed("discovery-srv") || flags.Changed("data-dir")) {
		g.Context = ""
		return nil
	}
	all, err := readContexts(ContextsPath())
	if err != nil {
		return err
	}
	if !named {
		if g.Context = cmp.Or(g.Context, all.Current); g.Context == "" {
			return nil
		}
	}
	saved, err := all.find(g.Context)
	g.contextHasEndpoints = saved["endpoints"] != ""
	for name, value := range saved {
		// Another user has another password, and given endpoints replace those from DNS.
		overridden := flags.Changed(name) || (name == "password" || name == "auth-jwt-token") && flags.Changed("user") ||
			name == "discovery-srv" && flags.Changed("endpoints")
		if name == "user" && flags.Changed("password") && saved["password"] == "" { // or the saved password would be sent as a part of the name
			value, _, _ = strings.Cut(value, ":")
		}
		if !overridden && flags.Lookup(name).Value.Set(value) != nil {
			return cmdline.BadArguments("the context %q has %q for --%s, which is not valid", g.Context, value, name)
		}
	}
	return err
}

// warnIfOverridden says so if an environment variable chooses the cluster in place of the current context.
func warnIfOverridden(cmd *cobra.Command) {
	all, err := readContexts(ContextsPath())
	if err != nil || all.Current == "" || !terminal.IsHoldfast(cmd) {
		return
	}
	for _, flag := range []string{"discovery-srv", "endpoints", "credentials", "context"} {
		name, value := envVariable(flag)
		if value != "" && (flag != "context" || value != all.Current) {
			cmdline.Warn(cmd, "%s=%s is in effect, not the current context %s. Unset the variable, or add --context=%[3]s.",
				name, shell.Text(value), shell.Text(all.Current))
			return
		}
	}
}

// AnnounceContext names the context in use, or the variable that overrides it, before a command deletes many keys.
func (f *Program) AnnounceContext(cmd *cobra.Command) error {
	c, err := f.Connector(cmd)
	if err == nil && f.Globals.Context != "" {
		fmt.Fprintf(cmd.ErrOrStderr(), "Using the context %s, with %s.\n", shell.Text(f.Globals.Context), shell.Text(strings.Join(c.Spec.Endpoints, ", ")))
	} else if err == nil && !f.Globals.namesCluster {
		warnIfOverridden(cmd)
	}
	return err
}

// ContextCommand returns the command context.
func (f *Program) ContextCommand() *cobra.Command {
	cmd := &cobra.Command{
		Use:   "context <subcommand>",
		Short: "Save endpoints and credentials under a name",
		Long: `Save endpoints and credentials under a name, for --context.

A command without --context uses the current context, unless a flag or variable gives endpoints. Flags override single
settings of a context. The contexts are in ~/.config/holdfast/contexts.yaml, which only you can read.`,
		Example: `  context save prod --endpoints=10.0.0.1,10.0.0.2,10.0.0.3 --cacert=ca.crt --cert=app.crt --key=app.key
  context use prod`,
		Annotations: map[string]string{cmdline.LocalAnnotation: "true"},
	}
	// edit returns a subcommand that changes the file for the context in its argument, and prints done.
	edit := func(use, short, done string, change func(cmd *cobra.Command, all *contexts, name string) error) *cobra.Command {
		return &cobra.Command{Use: use, Short: short, ValidArgsFunction: completeContexts, RunE: cmdline.Action(func(cmd *cobra.Command, args []string) error {
			if want := strings.Count(use, "<"); len(args) != want {
				return cmdline.BadArguments("write \"context %s\"", use)
			}
			name := strings.Join(args, "")
			if err := editContexts(cmd, func(all *contexts) error { return change(cmd, all, name) }); err != nil {
				return err
			}
			err := output.Result(cmd, output.Object{"context": name}, "%s\n", strings.ReplaceAll(done, "NAME", name))
			warnIfOverridden(cmd)
			return err
		})}
	}
	save := edit("save <name>", "Save the given flags as a context, or replace one", `Saved the context NAME. Use it with --context=NAME, or always after "holdfast context use NAME".`, saveContext)
	connection := ClientFlags()
	for _, name := range contextFlagNames {
		flag := connection.Lookup(name)
		flag.Annotations = nil
		save.Flags().AddFlag(flag)
	}
	cmd.AddCommand(save,
		edit("use <name>", "Make a context the current one", "The current context is NAME.", func(_ *cobra.Command, all *contexts, name string) error {
			_, err := all.find(name)
			all.Current = name
			return err
		}),
		edit("unset", "Have no current context", "There is no current context.", func(_ *cobra.Command, all *contexts, _ string) error {
			all.Current = ""
			return nil
		}),
		edit("delete <name>", "Delete a context", "Deleted the context NAME.", func(_ *cobra.Command, all *contexts, name string) error {
			_, err := all.find(name)
			if delete(all.Saved, name); all.Current == name {
				all.Current = ""
			}
			return err
		}),
		&cobra.Command{Use: "list", Short: "List the contexts, without their passwords", Args: cobra.NoArgs, RunE: cmdline.Action(listContexts)})
	for _, sub := range cmd.Commands() {
		output.WithJSONFlag(sub)
	}
	return cmd
}

// saveContext saves the flags of cmd. Paths become absolute, so that the context works in every directory.
func saveContext(cmd *cobra.Command, all *contexts, name string) (err error) {
	if !contextName().MatchString(name) {
		return cmdline.BadArguments("the name %q must have 1 to 64 letters, digits and the signs _.@-, and begin with a letter or digit", name)
	}
	saved := map[string]string{}
	cmd.Flags().Visit(func(f *pflag.Flag) {
		value := flagText(f)
		if slices.Contains(fileFlagNames, f.Name) && err == nil {
			if _, err = os.Stat(value); err == nil {
				value, err = filepath.Abs(value)
			}
		}
		saved[f.Name] = value
	})
	delete(saved, "write-out") // it is for this command only
	if err == nil && saved["endpoints"]+saved["discovery-srv"]+saved["credentials"] == "" {
		return cmdline.BadArguments("a context needs --endpoints, --discovery-srv or --credentials")
	}
	all.Saved[name] = saved
	return err
}

func listContexts(cmd *cobra.Command, _ []string) error {
	all, err := readContexts(ContextsPath())
	if err != nil {
		return err
	}
	defer warnIfOverridden(cmd)
	var rows [][]string
	list := []output.Object{}
	for _, name := range slices.Sorted(maps.Keys(all.Saved)) {
		flags, current := all.Saved[name], ""
		if name == all.Current {
			current = "*"
		}
		login, _, _ := strings.Cut(flags["user"], ":")
		endpoints := cmp.Or(flags["discovery-srv"], flags["endpoints"], flags["credentials"])
		identity := cmp.Or(login, flags["credentials"], flags["cert"], flags["secret-file"])
		rows = append(rows, []string{current, name, endpoints, identity})
		list = append(list, output.Object{"name": name, "endpoints": endpoints, "identity": identity})
	}
	if output.WantsJSON(cmd) {
		return output.ResultIfJSON(cmd, output.Object{"current": all.Current, "contexts": list})
	}
	return terminal.PrintTextTable(cmd, []string{"current", "name", "endpoints", "identity"}, rows)
}

func completeContexts(*cobra.Command, []string, string) (found []string, _ cobra.ShellCompDirective) {
	if all, err := readContexts(ContextsPath()); err == nil {
		found = slices.DeleteFunc(slices.Sorted(maps.Keys(all.Saved)), func(name string) bool { return !contextName().MatchString(name) })
	}
	return found, cobra.ShellCompDirectiveNoFileComp
}
