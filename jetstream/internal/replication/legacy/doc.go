// Package legacy is the only way into the path of publishes without a number, which find their leader by subject interest. These
// senders need it:
//
//	sender                                         gate  handover
//	all, while a member is below feature level 8   yes   yes
//	a member that does not know the stream yet     no    yes
//	a routed server without JetStream, and a hub   no    yes
//	all, while a stream moves to another cluster   no    yes
//
// So a release that no longer runs beside 0.2.0 can delete the packages gate and dedup. With them goes delivery/legacy.go, which is
// the messaging core's side of peers.Gate. It cannot be in this folder, because it works on the private state of a dispatcher.
package legacy
