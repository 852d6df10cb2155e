// Package recorded compares answers with those that were recorded from nats-server.
package recorded
