// Package nonce makes the texts that clients and other servers sign to prove who they are.
package nonce
