// Package rebinding keeps the pages of other sites away from HTTP listeners on loopback.
//
// A site can point its own name at 127.0.0.1 (DNS rebinding). The browser then treats a local server as that site's origin, and lets
// the site's page read it. Such a request differs from a legitimate one only in its header Host.
package rebinding
