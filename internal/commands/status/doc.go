// Package status implements the sub-command status. It reads the page /statusz of one server, which answers for its whole cluster.
package status
