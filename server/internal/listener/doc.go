// Package listener is the contract between the server and its listeners for clients.
//
// A package that adds a listener implements Listener, and Protocol if its clients do not speak NATS. The server
// gives a Host to each Listener, and a Session to each Protocol.
//
// # Life of a listener
//
//	start      Open ─▶ Serve
//	reload     Reload
//	lame duck  StopAccepting
//	stop       Drain ─▶ StopAccepting ─▶ the server closes all sessions ─▶ Close
//
// The server makes these calls even if the options turn the listener off. After a failed start it makes the calls
// of the stop, perhaps without Open.
//
// # Ownership
//
// The methods of a Listener never run on a loop, so they may wait. A reload, lame duck mode and the stop can overlap.
// A Protocol and its Session belong to the loop of their connection.
package listener
