//go:build !unix

// Lets the package compile where there are no sessions.

package highwater

import "syscall"

func detached() *syscall.SysProcAttr { return nil }
