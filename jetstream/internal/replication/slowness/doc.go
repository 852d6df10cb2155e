// Package slowness finds out whether this server lacks the CPU time or the disk to lead streams.
//
// The measure is the delay of the server's own heartbeat timer. It grows under a CPU limit that the work exceeds, and on an overbooked
// machine. A long queue of requests alone does not raise it, and one pause of the process does not count. A second Detector gets the time
// by which an fsync exceeds those of the other servers, see Disk.
//
//	Prompt ◀──▶ Strained ── three late windows ──▶ Slow
//	               ▲                                │
//	               └──── any other window ──────────┘ Strained then lasts for a hold-down
//
// A Slow server hands its streams to Prompt ones. Servers that become slow together are all Strained before the first one is Slow, so
// their streams stay. A server that is only slow because it leads would get its streams back at once without the hold-down. That time
// doubles with each relapse, so equally weak servers soon leave the streams where they are.
//
// Busy is a quicker signal beside these states. Only the server itself uses it, to put work off that can wait.
//
// A Detector has no clock and no goroutine.
//
// # Thresholds
//
// A server is slow if half of its heartbeats are 40 ms late, for 12 s. The hold-down begins at 5 minutes, and ends its doubling at
// 160.
//
// When leaders are spread evenly, each server hands one stream to a current replica in the first second, and one more in each further
// second, up to 32. It returns to one at a time while it is busy or a hand-over takes over a second, and gives none to a server that
// lacks processor time.
package slowness
