//go:build unix

// Keeps the signals of the test's process group from reaching the cluster.

package highwater

import "syscall"

// detached gives the process its own session. It then survives a SIGKILL of the test's process group
// for long enough to notice that its standard input has closed, and to delete its data.
func detached() *syscall.SysProcAttr { return &syscall.SysProcAttr{Setsid: true} }
