// Package mqttlistener connects package mqtt to the server.
//
// Listener owns the MQTT port and the mqtt.Service. Each connection has a listener.Protocol, which translates
// credentials, limits and reasons for closing between the server's session and an mqtt.Conn.
//
// # Ownership
//
// The rules of package listener apply. Any goroutine may call the methods of Listener that monitors and links use.
package mqttlistener
