package loop

import "peregrine/internal/base/machine"

// UsableMemory returns the number of bytes that this process may use: the machine's
// memory, or less if a control group or the Go runtime has a limit. 0: unknown.
//
// Deprecated: The server does not use this function.
func UsableMemory() int64 { return machine.UsableMemory(0) }
