package client

import (
	"fmt"
	"os"
	"path/filepath"

	"github.com/spf13/cobra"

	"holdfast/internal/cli/cmdline"
	"holdfast/internal/cli/connect"
)

func manCommand(f *connect.Program) *cobra.Command {
	var dir string
	var html bool
	c := &cobra.Command{
		Use:   "man [command]",
		Short: "Print the manual page of this program or of a command",
		Long: `Print the manual page of this program or of a command, in the format of the program man. To read one:

  PROGRAM man lease | man -l -

With --dir the pages of the program and of all its commands are written into a directory, such as
/usr/local/share/man/man1. "man PROGRAM-lease" then shows the same page.

With --html and --dir, the whole manual is written as a static site instead. Open its index.html in a browser, or put
the directory on a web server.`,
		Annotations:           map[string]string{cmdline.LocalAnnotation: "true"},
		DisableFlagsInUseLine: true,
		RunE: cmdline.Action(func(cmd *cobra.Command, args []string) error {
			root := cmd.Root()
			root.InitDefaultHelpCmd()
			if html {
				if dir == "" || len(args) > 0 {
					return cmdline.BadArguments("--html writes the whole manual; give it --dir, and no command")
				}
				if err := writeSite(dir, f.Version.Holdfast); err != nil {
					return cmdline.WithExitCode(cmdline.ExitFailed, fmt.Errorf("write the manual: %w", err))
				}
				return nil
			}
			if dir != "" {
				if len(args) > 0 {
					return cmdline.BadArguments("--dir writes the pages of all commands; leave %q out", args[0])
				}
				return writeManPages(dir, root, f.Version)
			}
			about, rest, err := root.Find(args)
			if err != nil || len(rest) > 0 {
				return cmdline.BadArguments("there is no command %q; \"%s --help\" lists the commands", args, root.Name())
			}
			for about.HasParent() && about.Parent() != root {
				about = about.Parent() // a page describes a command and its subcommands
			}
			_, err = cmd.OutOrStdout().Write(cmdline.ManPage(about, f.Version.Holdfast, connect.ClientFlags()))
			return err
		}),
	}
	c.Flags().StringVar(&dir, "dir", "", "write the pages of all commands into this `directory`")
	c.Flags().BoolVar(&html, "html", false, "with --dir, write the whole manual as a static site")
	_ = c.MarkFlagDirname("dir")
	return c
}

// writeManPages writes one file for root and one for each of its commands. It creates the directory if necessary.
func writeManPages(dir string, root *cobra.Command, v connect.Version) error {
	if err := os.MkdirAll(dir, 0o755); err != nil {
		return cmdline.WithExitCode(cmdline.ExitFailed, fmt.Errorf("make the directory of the manual pages: %w", err))
	}
	for _, c := range append([]*cobra.Command{root}, root.Commands()...) {
		if c != root && !c.IsAvailableCommand() {
			continue
		}
		if err := os.WriteFile(filepath.Join(dir, cmdline.ManName(c)+".1"), cmdline.ManPage(c, v.Holdfast, connect.ClientFlags()), 0o644); err != nil {
			return cmdline.WithExitCode(cmdline.ExitFailed, fmt.Errorf("write a manual page: %w", err))
		}
	}
	return nil
}
