// Package containers runs the container image, and the unit for systemd, with Podman. Its tests need root and the build tag
// containers; "make containers" runs them.
// "make sandboxes" runs the server under gVisor and on overlayfs, in mount namespaces of its own.
//
// Nothing is pulled. The images are built from this checkout, and the container with systemd sees the programs of this machine.
// Containers have no network, or an internal one. A test removes all that it has created.
package containers
