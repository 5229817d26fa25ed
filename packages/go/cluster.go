// Package highwater starts a Kafka-compatible Highwater cluster for a test and injects failures
// into it. It runs the highwater binary, which must be installed.
//
//	func TestFailover(t *testing.T) {
//		cluster := highwater.New(t, highwater.Options{})
//		startMyProducer(cluster.Bootstrap)
//		if _, err := cluster.Kill("leader:orders"); err != nil {
//			t.Fatal(err)
//		}
//	}
package highwater

import (
	"bufio"
	"cmp"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"math"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"sync"
	"syscall"
	"testing"
	"time"
)

const (
	tokenVariable     = "HIGHWATER_CONTROL_TOKEN"
	tokenFileVariable = "HIGHWATER_CONTROL_TOKEN_FILE"
	// `highwater up` reports its own timeouts, which are shorter.
	startTimeout = 90 * time.Second
	stopTimeout  = 40 * time.Second
)

// Options configures a cluster. The zero value gives three brokers with short timeouts.
type Options struct {
	// Brokers is the number of brokers, whose ids start at 1. The default is 3.
	Brokers int
	// NoPreset turns the "fast" preset off. The brokers then have Kafka's timeouts, and are
	// controllers too.
	NoPreset bool
	// Config is broker configuration, which overrides the preset. Commas separate the items of a
	// list. A key that is unknown or has no effect causes a warning on standard error.
	Config map[string]string
	// Args has more options for `highwater up`, such as "--processes".
	Args []string
	// Binary is the highwater binary. The default is HIGHWATER_BIN, or else the one on the PATH.
	Binary string
	// Token is a token for the control API to require. The default is that of
	// HIGHWATER_CONTROL_TOKEN or HIGHWATER_CONTROL_TOKEN_FILE. Without one, a cluster with
	// authentication or an authorizer generates its own.
	Token string
}

// WithRules returns a copy of the options that selects the replication and group rules: "kafka" for
// Apache Kafka's, or "highwater", the default. It appends to Args, unless rules is empty.
func (o Options) WithRules(rules string) Options {
	// A new field would break unkeyed literals of Options.
	if rules != "" {
		o.Args = append(slices.Clone(o.Args), "--rules="+rules)
	}
	return o
}

// WithKafkaVersion returns a copy of the options whose brokers show clients the API versions and
// features of a release of Apache Kafka, such as "3.9". It appends to Args, unless version is empty.
func (o Options) WithKafkaVersion(version string) Options {
	if version != "" {
		o.Args = append(slices.Clone(o.Args), "--kafka-version="+version)
	}
	return o
}

// WithRacks returns a copy of the options with these racks. The nodes get the names in turn, and
// "ID=NAME" names one node's rack. It appends to Args.
func (o Options) WithRacks(racks ...string) Options {
	if len(racks) > 0 {
		o.Args = append(slices.Clone(o.Args), "--racks="+strings.Join(racks, ","))
	}
	return o
}

// Cluster is a running cluster. One from [New] or [Launch] is a child process, which exits by itself
// if this process dies. Its methods are safe for concurrent use.
//
// A node is an id such as action.ID(1), or a role such as "leader:orders". Methods that take one
// return its id.
type Cluster struct {
	// Bootstrap is the value for a client's bootstrap.servers.
	Bootstrap string
	// Control is the control API's host:port.
	Control string
	// Rules names the rules that the cluster follows: "highwater" or "kafka". It is empty after [Connect].
	Rules string

	token   string
	process *exec.Cmd
	stdin   io.Closer
	log     logFile
	closing sync.Once
}

// New starts a cluster that stops when the test ends, and logs the cluster's log if the test has
// failed. It ends the test with Fatal if the cluster does not start.
func New(t testing.TB, options Options) *Cluster {
	t.Helper()
	cluster, err := Launch(options)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() {
		t.Helper()
		if t.Failed() {
			time.Sleep(logDelay)
			t.Logf("highwater log:\n%s", cluster.Log())
		}
		cluster.Close()
	})
	return cluster
}

// logDelay outlasts the 100 ms for which a node collects events before it logs them.
const logDelay = 300 * time.Millisecond

// Launch starts a cluster on free ports, and returns when it is ready. It is for TestMain and other
// code without a [testing.TB]; the caller must call [Cluster.Close].
func Launch(options Options) (*Cluster, error) {
	process, token, err := command(options)
	if err != nil {
		return nil, err
	}
	if len(options.Config) > 0 {
		path, err := writeConfigFile(options.Config)
		if err != nil {
			return nil, err
		}
		defer os.Remove(path)
		process.Args = append(process.Args, "--config-file="+path)
	}
	c := &Cluster{token: token, process: process}
	if err := c.log.create(); err != nil {
		return nil, err
	}
	process.Stderr = c.log.file
	if c.stdin, err = process.StdinPipe(); err != nil {
		return nil, err
	}
	stdout, err := process.StdoutPipe()
	if err != nil {
		return nil, err
	}
	if err := process.Start(); err != nil {
		return nil, fmt.Errorf("cannot run the Highwater binary: %w", err)
	}
	firstLine := make(chan []byte, 1)
	go func() {
		line, _ := bufio.NewReader(stdout).ReadBytes('\n')
		firstLine <- line
		_, _ = io.Copy(io.Discard, stdout)
	}()
	select {
	case line := <-firstLine:
		var ready struct {
			Bootstrap, Control, Rules, Token string
			Warnings                         []string
		}
		if json.Unmarshal(line, &ready) == nil {
			c.Bootstrap, c.Control = ready.Bootstrap, ready.Control
			c.token = cmp.Or(token, ready.Token)
			c.Rules = cmp.Or(ready.Rules, "highwater")
			for _, warning := range ready.Warnings {
				warn(warning)
			}
			return c, nil
		}
		c.Close()
		return nil, fmt.Errorf("`highwater up` did not start (%v):\n%s", process.ProcessState, c.Log())
	case <-time.After(startTimeout):
		c.Close()
		return nil, fmt.Errorf("the cluster is not ready after %v:\n%s", startTimeout, c.Log())
	}
}

var tokenInURL = regexp.MustCompile(`\?token=(\w+)`)

// Connect returns a client of a cluster that was started with `highwater up --control`. The address
// is HOST:PORT, a port on loopback, or the URL that `up --lab` prints. An empty token means that in
// the URL, or else that of the environment, as in [Options], or else the one that this user's cluster
// has generated. The result has no Bootstrap or log, and Close does nothing.
func Connect(address, token string) (*Cluster, error) {
	if match := tokenInURL.FindStringSubmatch(address); match != nil {
		token = cmp.Or(token, match[1])
	}
	address = strings.TrimPrefix(strings.TrimSpace(address), "http://")
	if address == "" || strings.Contains(address, "://") {
		return nil, errors.New("the control API's address must be HOST:PORT, a port or an http:// URL")
	}
	if end := strings.IndexAny(address, "/?#"); end >= 0 {
		address = address[:end]
	}
	if _, err := strconv.Atoi(address); err == nil {
		address = "127.0.0.1:" + address
	}
	token, err := resolveToken(token)
	if err != nil {
		return nil, err
	}
	return &Cluster{Control: address, token: token}, nil
}

// findBinary returns the path of name, of HIGHWATER_BIN or of the binary on the PATH, in that order.
func findBinary(name string) (string, error) {
	binary, err := exec.LookPath(cmp.Or(name, os.Getenv("HIGHWATER_BIN"), "highwater"))
	if err != nil {
		return "", fmt.Errorf("cannot find the Highwater binary: %w. Put `highwater` from a "+
			"release archive on the PATH, or set HIGHWATER_BIN to its path", err)
	}
	return binary, nil
}

// command returns the `highwater up` command and the token that it will require.
func command(options Options) (*exec.Cmd, string, error) {
	binary, err := findBinary(options.Binary)
	if err != nil {
		return nil, "", err
	}
	token, err := resolveToken(options.Token)
	if err != nil {
		return nil, "", err
	}
	args := []string{"up", "--port=0", "--control=0", "--json", "--while-stdin"}
	args = append(args, fmt.Sprintf("--brokers=%d", cmp.Or(options.Brokers, 3)))
	args = append(args, options.Args...)
	if !options.NoPreset {
		args = append(args, "--preset=fast")
	}
	process := exec.Command(binary, args...)
	process.SysProcAttr = detached()
	process.Env = slices.DeleteFunc(os.Environ(), func(entry string) bool {
		return strings.HasPrefix(entry, tokenFileVariable+"=")
	})
	if token != "" {
		process.Env = append(process.Env, tokenVariable+"="+token)
	}
	// With --processes, a node that outlives a killed `up` could keep standard error open.
	process.WaitDelay = stopTimeout
	return process, token, nil
}

// resolveToken returns token, or else the token that the highwater command would use, if any.
func resolveToken(token string) (string, error) {
	if token == "" {
		var isSet bool
		if token, isSet = os.LookupEnv(tokenVariable); !isSet {
			path, isSet := os.LookupEnv(tokenFileVariable)
			if !isSet {
				return "", nil
			}
			content, err := os.ReadFile(path)
			if err != nil {
				// The path could be the token itself, in the wrong variable.
				return "", fmt.Errorf("%s: cannot read the file: %w", tokenFileVariable, errors.Unwrap(err))
			}
			token = strings.TrimPrefix(string(content), "\ufeff")
		}
	}
	token = strings.TrimSpace(token)
	if len(token) > 1024 || !regexp.MustCompile(`^[!-~]+$`).MatchString(token) {
		return "", errors.New("invalid token; use 1 to 1024 ASCII letters, digits or punctuation")
	}
	return token, nil
}

// generatedToken returns the token that this user's cluster at address has generated, if any.
func generatedToken(address string) string {
	state := os.Getenv("XDG_STATE_HOME")
	if state == "" {
		home, err := os.UserHomeDir()
		if err != nil {
			return ""
		}
		state = filepath.Join(home, ".local/state")
	}
	// A cluster that needs no token has no file.
	token, _ := os.ReadFile(filepath.Join(state, "highwater/tokens", address))
	return string(token)
}

// Brokers returns the addresses in Bootstrap, for clients that take a list.
func (c *Cluster) Brokers() []string {
	return strings.FieldsFunc(c.Bootstrap, func(r rune) bool { return r == ',' })
}

func warn(message string) { fmt.Fprintln(os.Stderr, "highwater: warning:", message) }

// PID returns the id of the cluster's process, or 0 after [Connect].
func (c *Cluster) PID() int {
	if c.process == nil {
		return 0
	}
	return c.process.Process.Pid
}

// Log returns the cluster's log so far: warnings, elections, ISR changes and truncations. With
// --processes, the nodes log to files in the data directory instead.
func (c *Cluster) Log() string { return c.log.read() }

// Close stops the cluster and deletes its data. Later calls do nothing.
func (c *Cluster) Close() {
	if c.process == nil {
		return
	}
	c.closing.Do(func() {
		// These fail only if the process has already exited, and Launch reports its status.
		_ = c.stdin.Close()
		_ = c.process.Process.Signal(syscall.SIGTERM)
		kill := time.AfterFunc(stopTimeout, func() { _ = c.process.Process.Kill() })
		defer kill.Stop()
		_ = c.process.Wait()
		c.log.close()
	})
}

// logFile holds the process's standard error. A pipe would fill up while a debugger stops the test.
type logFile struct {
	mutex sync.Mutex
	file  *os.File
	text  string
}

func (l *logFile) create() (err error) {
	if l.file, err = os.CreateTemp("", "highwater-log-"); err != nil {
		return err
	}
	return os.Remove(l.file.Name())
}

// read returns the text so far, or after close, the final text.
func (l *logFile) read() string {
	l.mutex.Lock()
	defer l.mutex.Unlock()
	// The child shares the file position, so it must not move.
	if text, err := io.ReadAll(io.NewSectionReader(l.file, 0, math.MaxInt64)); err == nil {
		l.text = string(text)
	}
	return l.text
}

func (l *logFile) close() {
	l.read()
	_ = l.file.Close()
}
