package kubelettest

import (
	"encoding/binary"
	"io"
	"net"
	"net/http"
	"path"

	"google.golang.org/protobuf/encoding/protowire"
)

// servePlugin is the program of the image kms: a KMS v2 plugin whose cipher inverts all bits.
func servePlugin(socket string) error {
	listener, err := net.Listen("unix", socket)
	if err != nil {
		return err
	}
	server := http.Server{Protocols: new(http.Protocols), Handler: http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		request, err := io.ReadAll(r.Body)
		if err != nil {
			return
		}
		fields := [][]byte{[]byte("v2"), []byte("ok"), []byte("key-1")} // the answer to Status
		if method := path.Base(r.URL.Path); method != "Status" {
			text, _ := protowire.ConsumeBytes(request[6:]) // after gRPC's header and the tag of the first field
			for i := range text {
				text[i] ^= 0xff
			}
			fields = map[string][][]byte{"Encrypt": {text, []byte("key-1")}, "Decrypt": {text}}[method]
		}
		var message []byte
		for i, field := range fields {
			message = protowire.AppendBytes(protowire.AppendTag(message, protowire.Number(i+1), protowire.BytesType), field)
		}
		w.Header().Set("Content-Type", "application/grpc")
		_, _ = w.Write(append(binary.BigEndian.AppendUint32([]byte{0}, uint32(len(message))), message...))
		_ = http.NewResponseController(w).Flush()
		w.Header().Set(http.TrailerPrefix+"Grpc-Status", "0")
	})}
	server.Protocols.SetUnencryptedHTTP2(true)
	return server.Serve(listener)
}
