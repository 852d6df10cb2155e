// Package node simulates one machine with a JetStream server: its disk, its process, the event
// loops and the connections of clients. JetStream itself is production code, which runs under
// a drive.Driver. The loops and the subject matching of the messaging core are models.
//
// # Words
//
//	power cut   the process ends, and the disk keeps only a random part of its unsynced data
//	kill        the process ends, and the page cache survives
//	stop        the process closes JetStream and ends
//	line        the way from an edge to its hub, which carries one leaf link at a time
//	promise     the time at which the server has sent an answer
//
//	Conn ──network──▶ loop ──Take──▶ JetStream ──▶ disk ──▶ simfs.Mem
//	  ▲                │ ▲──Batch.Send──┘
//	  └────network─────┘
//
// A Node starts its server again after each end. A process that was cut or killed continues with a dead disk and without
// output until JetStream has closed. That frees its coroutines, and shows that a server without a disk can be stopped.
//
// # Promises
//
// Node.Kept tells whether the server still has to honour an answer. An in-memory stream ends with its process. With a sync
// interval, a power cut voids the answers since the last sync. All other answers hold permanently.
package node
