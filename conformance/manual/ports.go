package manual

import (
	"regexp"
	"strconv"
	"strings"

	"peregrine/conformance/harness"
)

// clientPort is the port that servers and clients use by default.
const clientPort = 4222

var (
	// namedPort finds a number that is a port: in an address, in a configuration or on a command line.
	namedPort = regexp.MustCompile(`(?:[\w\]]:|\b(?:port|http|https|listen)\b[:= ] *"?|PORT=| -(?:p|m|ms) +)(\d{4})\b`)
	number    = regexp.MustCompile(`\b\d{4}\b`)
)

// Port returns the free port that replaces a port of the page. Later commands and files also use the replacement.
func (p *Page) Port(fixed int) int {
	if p.ports[fixed] == 0 {
		p.ports[fixed] = harness.FreePort(p.t)
	}
	return p.ports[fixed]
}

// findPorts reserves a replacement for each port that text names.
func (p *Page) findPorts(text string) {
	for _, match := range namedPort.FindAllStringSubmatch(text, -1) {
		fixed, _ := strconv.Atoi(match[1])
		if !strings.Contains(text, "rsa:"+match[1]) { // the size of a key for openssl
			p.Port(fixed)
		}
	}
}

// withFreePorts returns text with the replacements of all known ports.
func (p *Page) withFreePorts(text string) string {
	return number.ReplaceAllStringFunc(text, func(digits string) string {
		fixed, _ := strconv.Atoi(digits)
		if free := p.ports[fixed]; free != 0 {
			return strconv.Itoa(free)
		}
		return digits
	})
}
