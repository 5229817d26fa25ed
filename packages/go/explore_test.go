// Tests that Explore turns the result of a search into the result of a test.

package highwater

import (
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"runtime"
	"strconv"
	"strings"
	"syscall"
	"testing"
	"time"
)

const produceScript = `echo a | "$0" produce --bootstrap-server {bootstrap} --topic out --sync`

// searchTest stands in for a test, to observe its failure and to end it early.
type searchTest struct {
	testing.TB
	ctx      context.Context
	deadline time.Time
	failure  error
}

func (s *searchTest) Context() context.Context    { return s.ctx }
func (s *searchTest) Deadline() (time.Time, bool) { return s.deadline, !s.deadline.IsZero() }
func (s *searchTest) Fatal(args ...any)           { s.Fatalf("%s", fmt.Sprint(args...)) }
func (s *searchTest) Fatalf(format string, args ...any) {
	s.failure = fmt.Errorf(format, args...)
	runtime.Goexit()
}

func (s searchTest) explore(args ...string) error {
	done := make(chan struct{})
	go func() {
		defer close(done)
		Explore(&s, args...)
	}()
	<-done
	if strings.Contains(fmt.Sprint(s.failure), "s3cret") {
		s.Errorf("a command was shown: %v", s.failure)
	}
	return s.failure
}

// newSearchTest changes to an empty directory. It also returns a function that appends a program to options.
func newSearchTest(t *testing.T) (searchTest, func(script string, options ...string) []string) {
	binary, err := findBinary("")
	must(t, err)
	binary, err = filepath.Abs(binary)
	must(t, err)
	t.Setenv("HIGHWATER_BIN", binary)
	t.Chdir(t.TempDir())
	return searchTest{TB: t, ctx: t.Context()}, func(script string, options ...string) []string {
		return append(options, "--", "sh", "-c", script, binary, "s3cret", "--out")
	}
}

func mockBinary(t *testing.T, script string) {
	must(t, os.WriteFile("mock", []byte("#!/bin/sh\necho Replay s3cret >&2\n"+script), 0o755))
	t.Setenv("HIGHWATER_BIN", "./mock")
}

func TestFindingsFailTheTestAndOutlastALaterSearch(t *testing.T) {
	test, program := newSearchTest(t)
	failure := test.explore(program(produceScript+"; true", "--max-findings=1")...)
	Explore(t, program(produceScript, "--runs=1")...)
	reports, err := filepath.Glob("findings/*/report.html")
	if err != nil || len(reports) != 1 {
		t.Fatalf("got the reports %v, want one: %v", reports, err)
	}
	out, err := filepath.Abs(filepath.Dir(reports[0]))
	must(t, err)
	wantError(t, failure, "Finding 1: A Produce error is ignored\n  The Produce of `a`")
	wantError(t, failure, "\n  Fault: fail the first Produce")
	wantError(t, failure, "\nRules: highwater\n")
	wantError(t, failure, "\n  Replay: highwater scenario run "+out+"/finding-1.yaml")
	wantError(t, failure, "\nReport: "+out+"/report.html")
}

func TestAChosenDirectoryIsKept(t *testing.T) {
	_, program := newSearchTest(t)
	Explore(t, program(produceScript, "--runs=1", "--out", "mine")...)
	_, err := os.Stat("mine/report.html")
	must(t, err)
}

func TestASearchThatCannotRunGivesTheReason(t *testing.T) {
	test, program := newSearchTest(t)
	wantError(t, test.explore(program("exit 3")...), "no verdict: the program failed")
	wantError(t, test.explore("--rnus"), "argument '--rnus' found")
	wantError(t, test.explore("--check s3cret"), "unexpected argument found")
	mockBinary(t, "kill -s KILL $$")
	wantError(t, test.explore(), "without a result (signal: killed)")
	t.Setenv("HIGHWATER_BIN", "./absent")
	wantError(t, test.explore(), "cannot find the Highwater binary")
}

func TestTheServiceAndInconclusivePlansAreNamed(t *testing.T) {
	test, _ := newSearchTest(t)
	const result = `echo '{"verdict": "V", "report": "P", "findings": [%s], "coverage":
		{"plans": [{"reason": null}, {"description": "freeze", "reason": "stuck"}]}}'; exit %d`
	const finding = `{"number": 1, "title": "T", "service": "pay", "explanation": "E", "replay": "R"}`
	mockBinary(t, fmt.Sprintf(result, finding, 1))
	wantError(t, test.explore(), "V\n\nFinding 1: T\n  Service: pay\n  E\n  Replay: R\n\nReport: P")
	mockBinary(t, fmt.Sprintf(result, "", 2))
	wantError(t, test.explore(), "V\n  freeze: stuck\n\nReport: P")
}

func TestACancelledTestStopsTheProgram(t *testing.T) {
	test, program := newSearchTest(t)
	args := program("echo $$ > $$; mv $$ pid; sleep 20; touch finished")
	ctx, cancel := context.WithCancel(t.Context())
	defer cancel()
	failure := make(chan error, 1)
	go func() { failure <- searchTest{TB: t, ctx: ctx}.explore(args...) }()
	var pid int
	waitFor(t, "the program", func() bool {
		text, _ := os.ReadFile("pid")
		pid, _ = strconv.Atoi(strings.TrimSpace(string(text)))
		return pid > 0
	})
	cancel()
	wantError(t, <-failure, "was stopped")
	wantError(t, syscall.Kill(pid, 0), "no such process")

	test.deadline = time.Now().Add(deadlineMargin)
	wantError(t, test.explore(args...), "about to time out")
	if _, err := os.Stat("finished"); !errors.Is(err, os.ErrNotExist) {
		t.Errorf("the program ran to its end: %v", err)
	}
}

type loggingTest struct {
	testing.TB
	logged string
}

func (l *loggingTest) Log(args ...any) { l.logged += fmt.Sprint(args...) }

func TestASearchThatPassesLogsItsNotices(t *testing.T) {
	_, program := newSearchTest(t)
	test := &loggingTest{TB: t}
	Explore(test, program(produceScript, "--runs=1", "--accept=resend")...)
	if test.logged != "highwater explore: --accept resend matched no finding." {
		t.Fatalf("logged %q", test.logged)
	}
}
