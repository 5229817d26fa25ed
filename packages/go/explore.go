// Runs `highwater explore` as a test.

package highwater

import (
	"bytes"
	"context"
	"crypto/rand"
	"encoding/json"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"syscall"
	"testing"
	"time"
)

const (
	// At its deadline, `go test` panics without running cleanups, so a search is stopped earlier.
	deadlineMargin = 2 * time.Second
	shownPlans     = 5
)

// A usage error quotes the offending argument. Unless that is an option, it may hold a password.
var quotedValue = regexp.MustCompile(`(?s)(argument|value) '(?:[^-]|[\w-]*[^\w'-]).*'( found| for)| *tip: to pass.*'\n\n`)

// Explore runs `highwater explore` with args, and ends the test with Fatal if the search has findings
// or no verdict. Unless args has --out, a search that does not pass leaves its files in a new
// directory under "findings". The binary is HIGHWATER_BIN, or else the one on the PATH.
func Explore(t testing.TB, args ...string) {
	t.Helper()
	binary, err := findBinary("")
	if err != nil {
		t.Fatal(err)
	}
	ctx, cancel := context.WithCancel(t.Context())
	defer cancel()
	if test, ok := t.(interface{ Deadline() (time.Time, bool) }); ok {
		if deadline, ok := test.Deadline(); ok {
			defer time.AfterFunc(time.Until(deadline)-deadlineMargin, cancel).Stop()
		}
	}
	out, err := filepath.Abs(filepath.Join("findings", strings.ToLower(rand.Text()[:8])))
	if err != nil {
		t.Fatal(err)
	}
	if at := slices.IndexFunc(args, regexp.MustCompile(`^--($|out$|out=)`).MatchString); at < 0 || args[at] == "--" {
		args = append([]string{"--out=" + out}, args...)
	}
	process := exec.CommandContext(ctx, binary, append([]string{"explore", "--json"}, args...)...)
	// Unlike SIGKILL, this lets the search stop its programs and delete its clusters.
	process.Cancel = func() error { return process.Process.Signal(syscall.SIGTERM) }
	var stderr bytes.Buffer
	process.Stderr, process.WaitDelay = &stderr, stopTimeout
	stdout, err := process.Output()
	var result searchResult
	switch status := process.ProcessState.ExitCode(); {
	case err != nil && ctx.Err() != nil:
		t.Fatal("highwater explore was stopped, because the test is about to time out or has ended")
	case process.ProcessState == nil:
		t.Fatalf("cannot run the Highwater binary: %v", err)
	case status == 2 && len(stdout) == 0:
		t.Fatalf("highwater explore: %s", quotedValue.ReplaceAll(stderr.Bytes(), []byte("$1$2")))
	case status < 0 || status > 2 || json.Unmarshal(stdout, &result) != nil:
		// Standard error is left out, because its replay lines have the user's commands.
		t.Fatalf("highwater explore ended without a result (%v)", process.ProcessState)
	}
	for _, notice := range result.Notices {
		t.Log("highwater explore: " + notice)
	}
	if !process.ProcessState.Success() {
		t.Fatalf("highwater explore: %s", result.describe())
	}
	_ = os.RemoveAll(out)
}

type searchResult struct {
	Error, Verdict, Report string
	Rules                  string
	Notices                []string
	Findings               []struct {
		Number                              int
		Title, Service, Explanation, Replay string
		ID                                  string
		Faults                              []string
		Cause                               string `json:"rules_cause"`
	}
	Coverage struct {
		Plans []struct{ Description, Reason string }
	}
}

func (r searchResult) describe() string {
	if r.Error != "" {
		return "no verdict: " + r.Error
	}
	lines := []string{r.Verdict}
	if r.Rules != "" {
		lines[0] += "\nRules: " + r.Rules
	}
	for _, finding := range r.Findings {
		lines = append(lines, "", fmt.Sprintf("Finding %d: %s", finding.Number, finding.Title))
		if finding.Service != "" {
			lines = append(lines, "  Service: "+finding.Service)
		}
		lines = append(lines, "  "+finding.Explanation)
		for _, fault := range finding.Faults {
			lines = append(lines, "  Fault: "+fault)
		}
		if finding.Cause != "" {
			lines = append(lines, "  Cause: "+finding.Cause)
		}
		if finding.ID != "" {
			lines = append(lines, "  Id: "+finding.ID)
		}
		lines = append(lines, "  Replay: "+finding.Replay)
	}
	for _, plan := range r.Coverage.Plans {
		if len(r.Findings) == 0 && plan.Reason != "" && len(lines) <= shownPlans {
			lines = append(lines, "  "+plan.Description+": "+plan.Reason)
		}
	}
	return strings.Join(append(lines, "", "Report: "+r.Report), "\n")
}
