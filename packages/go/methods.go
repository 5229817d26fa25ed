// Shorthands for the common actions.

package highwater

import (
	"fmt"
	"net/http"

	"highwater.invalid/highwater/action"
)

// CreateTopic creates a topic of one partition with up to three replicas, and waits for its leader.
func (c *Cluster) CreateTopic(topic string) error {
	return c.CreateTopicWith(action.CreateTopic{Topic: topic})
}

// CreateTopicWith is [Cluster.CreateTopic] with options, such as the partitions or configuration.
func (c *Cluster) CreateTopicWith(options action.CreateTopic) error {
	_, err := c.Perform(options)
	return err
}

// Produce produces one batch to partition 0 with acks=all, and returns its first offset.
func (c *Cluster) Produce(topic string, values ...string) (int, error) {
	return c.ProduceWith(action.Produce{Topic: topic, Values: values})
}

// ProduceWithKey is [Cluster.Produce] with a key, which does not choose the partition.
func (c *Cluster) ProduceWithKey(topic, key string, values ...string) (int, error) {
	return c.ProduceWith(action.Produce{Topic: topic, Key: &key, Values: values})
}

// ProduceWith is [Cluster.Produce] with options, such as the partition or acks.
func (c *Cluster) ProduceWith(options action.Produce) (int, error) {
	outcome, err := c.Perform(options)
	return outcome.Offset, err
}

// Consume waits for live leaders, and returns the values that a read_committed consumer gets from
// the whole topic, ordered by partition and then by offset. A tombstone is the empty string.
func (c *Cluster) Consume(topic string) ([]string, error) {
	return c.ConsumeWith(action.ReadCommitted{Topic: topic})
}

// ConsumeWith is [Cluster.Consume] with options: one partition, or the timeout.
func (c *Cluster) ConsumeWith(options action.ReadCommitted) ([]string, error) {
	outcome, err := c.Perform(options)
	return valuesOf(outcome.Records), err
}

// ReadReplica reads the files of one replica, by default the leader, and with Tier the remote tier.
func (c *Cluster) ReadReplica(options action.ReadReplica) ([]Record, error) {
	outcome, err := c.Perform(options)
	return outcome.Records, err
}

// Values returns the [Cluster.PartitionValues] of partition 0 only. [Cluster.AllValues] reads the
// whole topic.
func (c *Cluster) Values(topic string) ([]string, error) { return c.PartitionValues(topic, 0) }

// PartitionValues returns the values in the leader's log, including uncommitted and tiered ones. A
// tombstone is the empty string; [Cluster.ReadReplica] distinguishes the two. It reads files, and
// only warns on standard error if their node is down. [Cluster.Consume] shows what has survived.
func (c *Cluster) PartitionValues(topic string, partition int) ([]string, error) {
	outcome, err := c.Perform(action.ReadReplica{Topic: topic, Partition: &partition, Tier: action.Ptr(true)})
	if outcome.Warning != "" {
		warn(outcome.Warning)
	}
	return valuesOf(outcome.Records), err
}

func valuesOf(records []Record) []string {
	values := make([]string, len(records))
	for i, record := range records {
		if record.Value != nil {
			values[i] = *record.Value
		}
	}
	return values
}

// AllValues returns the values of every partition, ordered by partition and then by offset.
func (c *Cluster) AllValues(topic string) ([]string, error) {
	leaders, err := c.leaders(topic)
	if err != nil {
		return nil, err
	}
	all := []string{}
	for partition := range leaders {
		values, err := c.PartitionValues(topic, partition)
		if err != nil {
			return nil, err
		}
		all = append(all, values...)
	}
	return all, nil
}

// Snapshot returns the nodes, faults, topics and replicas, as in `highwater describe --json`.
func (c *Cluster) Snapshot(withInternalTopics bool) (map[string]any, error) {
	var snapshot map[string]any
	err := c.Request(http.MethodGet, fmt.Sprint("/cluster?internal=", withInternalTopics), nil, &snapshot)
	return snapshot, err
}

// NoLeader is the leader of a partition that has none.
const NoLeader = -1

// Leader returns the [Cluster.PartitionLeader] of partition 0.
func (c *Cluster) Leader(topic string) (int, error) { return c.PartitionLeader(topic, 0) }

// PartitionLeader returns a partition's leader according to the controller, or [NoLeader].
func (c *Cluster) PartitionLeader(topic string, partition int) (int, error) {
	leaders, err := c.leaders(topic)
	if err != nil {
		return NoLeader, err
	}
	if partition < 0 || partition >= len(leaders) {
		return NoLeader, fmt.Errorf("the cluster has no partition %s-%d", topic, partition)
	}
	return leaders[partition].Leader, nil
}

func (c *Cluster) leaders(topic string) ([]struct{ Leader int }, error) {
	var snapshot struct {
		Stale  bool
		Topics []struct {
			Name       string
			Partitions []struct{ Leader int }
		}
	}
	if err := c.Request(http.MethodGet, "/cluster?internal=true", nil, &snapshot); err != nil {
		return nil, err
	}
	for _, known := range snapshot.Topics {
		if known.Name == topic {
			return known.Partitions, nil
		}
	}
	// Only an active controller can show that a topic does not exist.
	if !snapshot.Stale {
		return nil, fmt.Errorf("the cluster has no topic %q", topic)
	}
	if err := c.Wait(action.Wait{Controller: "any"}); err != nil {
		return nil, err
	}
	return c.leaders(topic)
}

// Wait waits until a condition holds. After TimeoutMs, the error reports the last observed state.
func (c *Cluster) Wait(condition action.Wait) error {
	_, err := c.Perform(condition)
	return err
}

// ClientFault injects a fault into the client requests that match every filter that is set.
func (c *Cluster) ClientFault(fault action.ClientFault) (*InjectedFault, error) {
	outcome, err := c.Perform(fault)
	if err != nil {
		return nil, err
	}
	return &InjectedFault{ID: outcome.FaultIDs[0], cluster: c}, nil
}

func (c *Cluster) onNode(a action.Action) (int, error) {
	outcome, err := c.Perform(a)
	return outcome.Node, err
}

// Kill crashes a node. Written data survives in the page cache.
func (c *Cluster) Kill(node action.Target) (int, error) { return c.onNode(action.Kill{Node: node}) }

// PowerLoss crashes a node and discards its unsynced writes.
func (c *Cluster) PowerLoss(node action.Target) (int, error) {
	return c.onNode(action.PowerLoss{Node: node})
}

// Wipe crashes a node and deletes all its data.
func (c *Cluster) Wipe(node action.Target) (int, error) { return c.onNode(action.Wipe{Node: node}) }

// Stop shuts a node down cleanly.
func (c *Cluster) Stop(node action.Target) (int, error) { return c.onNode(action.Stop{Node: node}) }

// Start starts a node that is down.
func (c *Cluster) Start(node action.Target) (int, error) { return c.onNode(action.Start{Node: node}) }

// Freeze suspends a node. Its connections stay open.
func (c *Cluster) Freeze(node action.Target) (int, error) { return c.onNode(action.Freeze{Node: node}) }

// Thaw resumes a frozen node.
func (c *Cluster) Thaw(node action.Target) (int, error) { return c.onNode(action.Thaw{Node: node}) }

// Isolate partitions a node from the other nodes, but not from clients, until [Cluster.Heal].
func (c *Cluster) Isolate(node action.Target) (int, error) {
	return c.onNode(action.Isolate{Node: node})
}

// MoveLeader moves leadership, by default to the next in-sync replica, and returns the new leader.
func (c *Cluster) MoveLeader(options action.MoveLeader) (int, error) { return c.onNode(options) }

// LoseRecords loses a partition's last records through an unclean election, and returns them.
func (c *Cluster) LoseRecords(options action.LoseRecords) ([]Record, error) {
	outcome, err := c.Perform(options)
	return outcome.Records, err
}

// RollingRestart restarts the brokers cleanly, one at a time.
func (c *Cluster) RollingRestart() error {
	_, err := c.Perform(action.RollingRestart{})
	return err
}

// Heal removes all network and client faults.
func (c *Cluster) Heal() error {
	_, err := c.Perform(action.Heal{})
	return err
}

// Reset removes all faults, starts all nodes, and deletes all topics and groups.
func (c *Cluster) Reset() error {
	_, err := c.Perform(action.Reset{})
	return err
}
