// Package budget divides the free memory of a memory.Budget among the parts of JetStream. Any goroutine may use a
// Budget.
//
// Streams in memory take what they need first. Next is the state, which clients make grow and the server
// cannot give back, see Kinds. It has a limit, at which leaders refuse what would add to it. The tables in
// internal/base/memory/uses.go have the shares of the rest. Snapshots for other replicas take a sixteenth of the heap, and those
// from others as much (package catchup).
//
// Each part counts its bytes in the memory.Budget, so all shrink while any one grows. A leader reserves the Credit that it grants.
//
// # Thresholds
//
// The heap gets the usable memory less a reserve: 24 MiB and a sixth of the limit, at most 88 MiB. The container's limit includes
// parents and memory.high. Unwritten messages get at most 192 MiB. Output to clients gets a quarter of the usable memory, and at most
// half of the rest. The log is at most half of the heap, so a start after a crash fits. A reload of memory_limit changes the shares;
// the log's size and the number of file jobs follow at the next start.
//
//   - Unused caches and buffers are freed within about 30 s. Buckets keep an unused index for a minute, while under half of that
//     share is used.
//   - An idle server returns unused memory from 16 MiB and a quarter of its heap on. It also loads new blocks of buckets below an
//     eighth of the heap into the page cache.
//   - With the default of max_memory_store, a stream in memory without max_bytes refuses messages when only an eighth of the heap, or
//     24 MiB, is left. Under a hard limit, the other streams in memory refuse at a sixteenth, or 22 MiB, plus 8 MiB in a cluster. With an
//     explicit max_memory_store, all refuse at a 32nd, or 8 MiB. Followers stop at half of these sizes.
//   - The state has five eighths of the heap that streams in memory leave. That budget leaves 32 MiB of the heap, but is at least a
//     quarter of it.
//   - A kind with less than a sixteenth of the budget may still grow. So may a stream at max_msgs or max_bytes that has one message on
//     each subject.
//   - At the limit, a consumer keeps 2 KiB of waiting pull requests, and treats further ones as beyond max_waiting.
//   - Followers keep copies of pull requests in an eighth of the free heap. After a crash of the leader, further
//     requests wait for their own timeout.
//   - Atomic batches have at least 64 MiB or a quarter of the heap. Those of streams with replicas have at most a twelfth of it.
package budget
