// Runs packages/cases.json, which the packages for all languages share.

package highwater

import (
	"bytes"
	"cmp"
	"encoding/json"
	"errors"
	"fmt"
	"net"
	"os"
	"os/exec"
	"reflect"
	"slices"
	"strings"
	"testing"
	"time"

	"highwater.invalid/highwater/action"
)

type step struct {
	Perform, Method      map[string]map[string]any
	Request, Call, Fault []any
	Connect              *string
	WithoutToken         bool   `json:"without_token"`
	HiddenFromPS         string `json:"hidden_from_ps"`
	LogContains          string `json:"log_contains"`
	BootstrapServers     int    `json:"bootstrap_servers"`
	EveryActionHasAType  bool   `json:"every_action_has_a_type"`
	Result               json.RawMessage
	Warning              string
	Error                *struct {
		Status  int
		Message string
	}
}

// start is Options whose configuration may have lists, which a Go program writes with commas.
type start struct {
	Options
	Config map[string]any
}

func (s start) options() Options {
	s.Options.Config = map[string]string{}
	for key, value := range s.Config {
		var items []string
		if convert(value, &items) != nil {
			items = []string{value.(string)}
		}
		s.Options.Config[key] = strings.Join(items, ",")
	}
	return s.Options
}

// lastFault is the subject of a Fault step.
var lastFault *InjectedFault

// wantWarning checks that run prints this warning to standard error, or nothing if it is empty.
func wantWarning(t *testing.T, warning string, run func()) {
	file, err := os.CreateTemp(t.TempDir(), "stderr")
	must(t, err)
	defer func(original *os.File) { os.Stderr = original }(os.Stderr)
	os.Stderr = file
	run()
	text, err := os.ReadFile(file.Name())
	must(t, errors.Join(err, file.Close()))
	if !strings.Contains(string(text), warning) || (len(text) == 0) != (warning == "") {
		t.Errorf("got %q on standard error, want %q", text, warning)
	}
}

func TestSharedCases(t *testing.T) {
	data, err := os.ReadFile(cmp.Or(os.Getenv("HIGHWATER_CASES"), "../cases.json"))
	must(t, err)
	var file struct {
		Cases []struct {
			Name       string
			Start      start
			Warning    string
			StartError string `json:"start_error"`
			Steps      []step
		}
	}
	must(t, convert(json.RawMessage(data), &file))
	for _, each := range file.Cases {
		t.Run(each.Name, func(t *testing.T) {
			if each.StartError != "" {
				_, err := Launch(each.Start.options())
				wantError(t, err, each.StartError)
				return
			}
			var cluster *Cluster
			wantWarning(t, each.Warning, func() { cluster = New(t, each.Start.options()) })
			for i, step := range each.Steps {
				t.Run(fmt.Sprint("step ", i), func(t *testing.T) {
					wantWarning(t, step.Warning, func() { step.check(t, cluster) })
				})
			}
			cluster.Close()
			cluster.Close()
			wantStopped(t, cluster)
		})
	}
}

func (s step) check(t *testing.T, cluster *Cluster) {
	result, err := s.run(t, cluster)
	if s.Error != nil {
		wantError(t, err, s.Error.Message)
		var rejection *ControlError
		if s.Error.Status != 0 && (!errors.As(err, &rejection) || rejection.Status != s.Error.Status) {
			t.Fatalf("got %#v, want status %d", err, s.Error.Status)
		}
		return
	}
	must(t, err)
	if s.Result != nil {
		var got, want any
		must(t, errors.Join(convert(result, &got), convert(s.Result, &want)))
		if !matches(got, want) {
			t.Fatalf("got %v, want %s", got, s.Result)
		}
	}
}

func (s step) run(t *testing.T, cluster *Cluster) (result any, err error) {
	switch {
	case s.Perform != nil:
		return cluster.Perform(build(t, s.Perform))
	case s.Method != nil:
		return callWith(t, cluster, build(t, s.Method))
	case s.Fault != nil:
		return callFault(s.Fault)
	case s.Connect != nil:
		host, port, _ := strings.Cut(cluster.Control, ":")
		token := "s3cret"
		if s.WithoutToken {
			token = ""
		}
		other, err := Connect(strings.NewReplacer("HOST", host, "PORT", port).Replace(*s.Connect), token)
		if err != nil {
			return nil, err
		}
		other.Close()
		if other.Control != cluster.Control || other.Log() != "" {
			t.Errorf("got the address %q and the log %q", other.Control, other.Log())
		}
		return nil, other.Heal()
	case s.HiddenFromPS != "":
		args, err := exec.Command("ps", "-ww", "-o", "args=", "-p", fmt.Sprint(cluster.PID())).Output()
		must(t, err)
		_, file, hasFile := strings.Cut(strings.TrimSpace(string(args)), "--config-file=")
		if _, err := os.Stat(file); strings.Contains(string(args), s.HiddenFromPS) || !hasFile || err == nil {
			t.Errorf("want a file that has been removed instead of the secret, in %s", args)
		}
	case s.Request != nil:
		err = cluster.Request(s.Request[0].(string), s.Request[1].(string), append(s.Request, nil)[2], &result)
	case s.Call != nil:
		return call(t, cluster, s.Call)
	case s.LogContains != "":
		waitFor(t, s.LogContains, func() bool { return strings.Contains(cluster.Log(), s.LogContains) })
	case s.BootstrapServers != 0:
		if len(cluster.Brokers()) != s.BootstrapServers {
			t.Fatalf("got %q, want %d addresses", cluster.Brokers(), s.BootstrapServers)
		}
	case s.EveryActionHasAType:
		var api struct{ Paths map[string]any }
		err = cluster.Request("GET", "/openapi.json", nil, &api)
		var routes, types []string
		for path := range api.Paths {
			if name, ok := strings.CutPrefix(path, "/actions/"); ok {
				routes = append(routes, name)
			}
		}
		for _, each := range action.All() {
			types = append(types, each.ActionName())
		}
		slices.Sort(routes)
		slices.Sort(types)
		if !slices.Equal(routes, types) {
			t.Fatalf("got types for %q, want %q", types, routes)
		}
	default:
		t.Fatal("empty step")
	}
	return result, err
}

// build converts an action from JSON to its generated type.
func build(t *testing.T, body map[string]map[string]any) action.Action {
	for _, zero := range action.All() {
		arguments, ok := body[zero.ActionName()]
		if !ok {
			continue
		}
		typed := reflect.New(reflect.TypeOf(zero))
		for i := range typed.Elem().NumField() {
			// An argument that is a number or text, such as a node, is a string in Go.
			field := reflect.TypeOf(zero).Field(i)
			key, _, _ := strings.Cut(field.Tag.Get("json"), ",")
			if number, ok := arguments[key].(float64); ok && field.Type.Kind() == reflect.String {
				arguments[key] = action.ID(int(number))
			}
		}
		must(t, convert(arguments, typed.Interface()))
		return typed.Elem().Interface().(action.Action)
	}
	t.Fatalf("no type for %v", body)
	return nil
}

// callWith performs an action through the method that takes it.
func callWith(t *testing.T, cluster *Cluster, a action.Action) (result any, err error) {
	switch a := a.(type) {
	case action.CreateTopic:
		err = cluster.CreateTopicWith(a)
	case action.Produce:
		if a.Key != nil && a.Partition == nil {
			return cluster.ProduceWithKey(a.Topic, *a.Key, a.Values...)
		}
		return cluster.ProduceWith(a)
	case action.ReadCommitted:
		return cluster.ConsumeWith(a)
	case action.ReadReplica:
		return cluster.ReadReplica(a)
	case action.Wait:
		err = cluster.Wait(a)
	case action.ClientFault:
		lastFault, err = cluster.ClientFault(a)
	case action.MoveLeader:
		return cluster.MoveLeader(a)
	case action.LoseRecords:
		return cluster.LoseRecords(a)
	default:
		t.Fatalf("no method for %v", a)
	}
	return nil, err
}

func callFault(words []any) (any, error) {
	switch {
	case words[0] == "hits":
		return lastFault.Hits()
	case words[0] == "remove":
		return nil, lastFault.Remove()
	case words[0] == "discard":
		return nil, lastFault.Discard()
	case len(words) == 2:
		return nil, lastFault.Wait(int(words[1].(float64)))
	}
	return nil, lastFault.WaitTimeout(int(words[1].(float64)), time.Duration(words[2].(float64))*time.Millisecond)
}

func call(t *testing.T, cluster *Cluster, words []any) (any, error) {
	first := fmt.Sprint(append(words, "")[1])
	onNode := map[any]func(action.Target) (int, error){
		"kill": cluster.Kill, "power_loss": cluster.PowerLoss, "wipe": cluster.Wipe, "stop": cluster.Stop,
		"start": cluster.Start, "freeze": cluster.Freeze, "thaw": cluster.Thaw, "isolate": cluster.Isolate,
	}
	if method, ok := onNode[words[0]]; ok {
		return method(first)
	}
	switch words[0] {
	case "consume":
		return cluster.Consume(first)
	case "all_values":
		return cluster.AllValues(first)
	case "snapshot":
		return cluster.Snapshot(false)
	case "rolling_restart":
		return nil, cluster.RollingRestart()
	case "create_topic":
		return nil, cluster.CreateTopic(first)
	case "produce":
		var values []string
		must(t, convert(words[2], &values))
		return cluster.Produce(first, values...)
	case "values":
		if len(words) > 2 {
			return cluster.PartitionValues(first, int(words[2].(float64)))
		}
		return cluster.Values(first)
	case "leader":
		if len(words) > 2 {
			return cluster.PartitionLeader(first, int(words[2].(float64)))
		}
		leader, err := cluster.Leader(first)
		if leader == NoLeader {
			return nil, err
		}
		return leader, err
	case "heal":
		return nil, cluster.Heal()
	case "reset":
		return nil, cluster.Reset()
	}
	t.Fatalf("unknown call %v", words)
	return nil, nil
}

// matches compares decoded JSON. A map may have more keys than expected.
func matches(got, want any) bool {
	switch want := want.(type) {
	case map[string]any:
		got, ok := got.(map[string]any)
		for key, item := range want {
			ok = ok && matches(got[key], item)
		}
		return ok
	case []any:
		got, ok := got.([]any)
		return ok && slices.EqualFunc(got, want, matches)
	}
	return got == want
}

// convert passes a value through JSON, and rejects unknown fields.
func convert(from, to any) error {
	data, err := json.Marshal(from)
	if err != nil {
		return err
	}
	decoder := json.NewDecoder(bytes.NewReader(data))
	decoder.DisallowUnknownFields()
	return decoder.Decode(to)
}

func wantStopped(t *testing.T, cluster *Cluster) {
	t.Helper()
	if cluster.process.ProcessState == nil || cluster.process.ProcessState.Pid() != cluster.PID() {
		t.Error("the process has not exited")
	}
	for _, address := range append(cluster.Brokers(), cluster.Control) {
		_, err := net.Dial("tcp", address)
		wantError(t, err, "refused")
	}
	wantError(t, cluster.Heal(), "no control API")
}
