// Package socket provides a WebSocket connection that needs little memory while idle and writes
// small messages efficiently.
//
// Send never blocks. The messages of one Send stay together, and everything that is queued during
// one write goes out in the next. Delivery is not guaranteed: when the queue exceeds its limit,
// Send fails and the caller closes the connection.
//
// A message need not be in memory: [Conn.SendStream] reads it as fast as the peer does.
//
// Writing fails only when it stops making progress. [Conn.Delivery] tells how much the peer has read.
//
// An idle connection can be parked with [Conn.Rest]. It then holds no goroutine and only a few
// hundred bytes of buffers. Parking requires Linux and a connection whose TLS, if any, is
// terminated outside this process. Otherwise an idle connection keeps one blocked goroutine.
//
// This is the only package that imports gorilla/websocket.
package socket
