// Package bookmark defines the headers with which a mirror or source makes sure that its origin has not gone back to an
// earlier sequence. They travel with the request for a consumer, so they need no further export or permission. Servers that
// do not know them ignore them.
package bookmark
