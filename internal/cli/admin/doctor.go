package admin

import (
	"encoding/json"
	"errors"
	"fmt"
	"strings"

	"github.com/spf13/cobra"

	"holdfast/internal/cli/cmdline"
	"holdfast/internal/cli/connect"
	"holdfast/internal/cli/terminal"
	"holdfast/internal/feature/diagnose/doctor"
	"holdfast/internal/lib/crypt"
	"holdfast/internal/lib/shell"
)

// doctorCommand returns the command "doctor". It exits with 0 if there are no problems, 1 after warnings
// and 2 after errors.
func doctorCommand() *cobra.Command {
	var dataDir string
	var keys crypt.Flags
	c := &cobra.Command{
		Use:   "doctor",
		Short: "Diagnose a cluster or a data directory, and show what to do",
		Long: "Checks a running cluster (--endpoints, and every member in their member lists), or the data directory of a stopped member\n" +
			"(--data-dir), and reports what is wrong and what to do, the most severe first. It changes nothing.\n\n" +
			"Exits with 0 if nothing is wrong, with 1 if there are warnings, with 2 if there are errors.",
	}
	f := connect.NewProgram(c)
	c.Flags().Lookup("wide").Hidden = false
	c.Flags().StringVar(&dataDir, "data-dir", "", "check the data `directory` of a stopped member instead of a cluster")
	keys.AddTo(c.Flags())
	c.Args = cmdline.Args(cobra.NoArgs, "doctor takes no arguments: specify a cluster with --endpoints or a data directory with --data-dir")
	c.RunE = cmdline.Action(func(cmd *cobra.Command, args []string) error {
		if dataDir == "" && cmd.Flags().Changed("data-dir") {
			return cmdline.BadArguments("--data-dir is empty: specify a directory, or leave it out to check a cluster")
		}
		if dataDir != "" && connect.HasEndpoints(cmd) {
			return cmdline.BadArguments("doctor checks a cluster or a data directory: give --endpoints or --data-dir, not both")
		}
		if dataDir == "" && cmd.Flags().Changed("encryption-key") {
			return cmdline.BadArguments("--encryption-key is for --data-dir: the members of a cluster check their own keys")
		}
		f.AsksPeers = dataDir == ""
		to, err := f.Connector(cmd)
		if err != nil {
			return err
		}
		form := f.Globals.WriteOut
		if form != "simple" && form != "json" && form != "table" {
			return cmdline.BadArguments("--write-out is %q, but doctor supports simple, json and table", form)
		}
		summary := &doctor.Summary{}
		if dataDir != "" {
			summary.Findings, err = examineDirectory(cmd, dataDir, &keys)
		} else {
			summary, err = doctor.Cluster(cmd.Context(), doctor.Options{Spec: to.Spec, Timeout: to.Timeout,
				ConnectionFlags: to.Flags, DefaultEndpoint: to.DefaultEndpoint, PeerList: to.PeerList,
				Installed: connect.Installed()})
		}
		if err != nil {
			return err
		}
		if err := printFindings(cmd, form, summary); err != nil {
			return err
		}
		if code := doctor.ExitCode(summary.Findings); code != 0 {
			return cmdline.Exit(code, errors.New(summarizeFindings(summary.Findings)))
		}
		return nil
	})
	return c
}

func examineDirectory(cmd *cobra.Command, dataDir string, keys *crypt.Flags) ([]doctor.Finding, error) {
	ring, err := keys.Open()
	if err != nil {
		return nil, err
	}
	defer ring.Close()
	defer terminal.StartProgress(cmd, "reading the log and the store in %s", dataDir).End()
	return doctor.Directory(cmd.Context(), dataDir, doctor.DirectoryOptions{Keys: ring})
}

// printFindings prints the problems that doctor has found. For a cluster, JSON also has the verdict, and text begins with it
// if there is an error. JSON and a terminal get the machine version: the number of the rules by which all members apply the log.
func printFindings(cmd *cobra.Command, form string, s *doctor.Summary) error {
	out, findings, version := cmd.OutOrStdout(), s.Findings, s.MachineVersion
	if form == "json" {
		findings = append([]doctor.Finding{}, findings...) // never null
		return json.NewEncoder(out).Encode(struct {
			Findings []doctor.Finding `json:"findings"`
			Errors   int              `json:"errors"`
			Warnings int              `json:"warnings"`
			Version  uint32           `json:"machineVersion,omitempty"`
			Verdict  doctor.Verdict   `json:"verdict,omitzero"`
		}{findings, countFindings(findings, doctor.Error), countFindings(findings, doctor.Warning), version, s.Verdict})
	}
	if version > 0 && terminal.IsTerminal(cmd.ErrOrStderr()) {
		fmt.Fprintf(cmd.ErrOrStderr(), "The cluster format version is %d.\n", version)
	}
	if form == "simple" && s.Verdict.Health.ExitCode() > 1 { // worse than warnings
		if _, err := fmt.Fprintln(out, verdictLines(cmd, s.Verdict)); err != nil {
			return err
		}
	}
	if form == "table" && len(findings) > 0 {
		var rows [][]string
		for _, f := range findings {
			rows = append(rows, []string{f.Severity.String(), f.ID, f.Sentence,
				strings.ReplaceAll(f.Advice, "\n", " ")})
		}
		return terminal.PrintTextTable(cmd, []string{"severity", "id", "message", "advice"}, rows)
	}
	for _, f := range findings {
		colour := terminal.Yellow
		if f.Severity == doctor.Error {
			colour = terminal.Red
		}
		word := terminal.ScreenOf(cmd, out).Paint(colour, strings.ToUpper(f.Severity.String()))
		advice := strings.ReplaceAll(f.Advice, "\n", "\n    ")
		if _, err := fmt.Fprintf(out, "%s (%s): %s\n    %s\n", word, f.ID, f.Sentence, advice); err != nil {
			return err
		}
	}
	_, err := fmt.Fprintln(out, summarizeFindings(findings))
	return err
}

func countFindings(findings []doctor.Finding, s doctor.Severity) (n int) {
	for _, f := range findings {
		if f.Severity == s {
			n++
		}
	}
	return n
}

func summarizeFindings(findings []doctor.Finding) string {
	if len(findings) == 0 {
		return "Nothing is wrong."
	}
	return shell.Count(countFindings(findings, doctor.Error), "error") + ", " + shell.Count(countFindings(findings, doctor.Warning), "warning") + "."
}
