package wire

// PeerProtocol is the newest version of the protocol on the lanes of replicated JetStream. Two servers use the lower
// of their versions.
const PeerProtocol = 1

// LaneLang is the "lang" in the CONNECT of a lane. A server without lanes takes such a connection for a client, and refuses it.
const LaneLang = "peregrine-lane"
