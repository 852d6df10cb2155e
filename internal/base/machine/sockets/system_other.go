//go:build !linux

package sockets

import "time"

// Other systems do not charge socket buffers to a process, so no Socket exists.
const supported = false

func outputBytes(int) int64               { return 0 }
func inputBytes(int) int64                { return 0 }
func hasUnsent(int) bool                  { return false }
func peerWindow(int) int64                { return 0 }
func segmentBytes(int) int64              { return 0 }
func roundTrip(int) time.Duration         { return 0 }
func isBroken(int) bool                   { return false }
func isReset(int) bool                    { return false }
func isUnix(int) bool                     { return false }
func dropInput(int)                       {}
func resetAtClose(int)                    {}
func keepOpen(int) (int, bool)            { return 0, false }
func closeCopy(int)                       {}
func prepareListener(int)                 {}
func lockReceiveBuffer(int) (int64, bool) { return 0, false }
func setReceiveBuffer(int, int64) int64   { return 0 }
