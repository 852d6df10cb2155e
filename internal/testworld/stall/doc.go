// Package stall measures stalls of the machine. A stall is the only reason for which a test may ask Peregrine again after a wrong answer.
//
// During a measured call, two probes run in the test process. One sleeps and measures how late it wakes. The other measures an fsync in
// the temporary directory. Neither talks to a server, so a server that hangs or answers wrongly gets no excuse.
//
// Each test names its margin: the delay after which a correct server may answer differently, such as an ack_wait or the election
// timeout. The machine has stalled if one probe lost at least half of any period of that length. Half is enough because a probe needs
// less CPU time and fewer fsyncs than a server.
//
// Each excuse is logged as "RETRY: machine stalled", which the test runner lists.
package stall
