package gateway

// An error has the fields of etcd 3.5 and those of etcd 3.7, because each client knows only one of the two shapes.

import (
	"encoding/json"
	"net/http"
	"strconv"
	"strings"

	"github.com/grpc-ecosystem/grpc-gateway/v2/runtime"
	"google.golang.org/genproto/googleapis/rpc/errdetails"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"
	"google.golang.org/protobuf/encoding/protojson"
)

// messageBytesMax bounds the text of an error, which may quote the request.
const messageBytesMax = 1 << 10

var (
	errNotFound = status.Error(codes.NotFound, http.StatusText(http.StatusNotFound))
	errNotPost  = status.Error(codes.Unimplemented, http.StatusText(http.StatusMethodNotAllowed))
	errCutShort = status.Error(codes.InvalidArgument, "unexpected EOF")
	errTooSlow  = status.Error(codes.DeadlineExceeded, "the body of the request arrives too slowly")
	errEnded    = status.Error(codes.Canceled, "the call has ended")
	// errNoMemory is Unavailable because a write may have happened.
	errNoMemory = status.Error(codes.Unavailable, "the request was executed, but the node has no memory for the JSON of its response; ask for less, or use gRPC")
)

type unaryError struct {
	Error   string            `json:"error"`
	Code    codes.Code        `json:"code"`
	Message string            `json:"message"`
	Details []json.RawMessage `json:"details,omitempty"`
}

type streamError struct {
	Code       codes.Code `json:"code"`
	GRPCCode   codes.Code `json:"grpc_code"`
	HTTPCode   int        `json:"http_code"`
	Message    string     `json:"message"`
	HTTPStatus string     `json:"http_status"`
}

// Refuse answers a request with a status, as a unary call that fails.
func Refuse(w http.ResponseWriter, err error) {
	s := status.Convert(err)
	if s.Code() == codes.Unauthenticated {
		w.Header().Set("WWW-Authenticate", messageOf(s))
	}
	body, _ := json.Marshal(unaryError{messageOf(s), s.Code(), messageOf(s), quotaDetails(s)}) // these types always encode
	_ = writeWhole(w, runtime.HTTPStatusFromCode(s.Code()), body)                              // if it fails, the caller has left
}

// quotaDetails returns the details that name a full prefix, as grpc-gateway writes them. Other details are for Kiloraft's own clients.
func quotaDetails(s *status.Status) (details []json.RawMessage) {
	for _, d := range s.Proto().GetDetails() {
		if !d.MessageIs((*errdetails.QuotaFailure)(nil)) {
			continue
		}
		if text, err := protojson.Marshal(d); err == nil {
			details = append(details, text)
		}
	}
	return details
}

// errorLine returns the last line of a stream that fails, and the HTTP status if it is also the first.
func errorLine(err error) (line []byte, httpCode int) {
	s := status.Convert(err)
	httpCode = runtime.HTTPStatusFromCode(s.Code())
	line, _ = json.Marshal(map[string]streamError{"error": {s.Code(), s.Code(), httpCode, messageOf(s), http.StatusText(httpCode)}})
	return append(line, '\n'), httpCode
}

func messageOf(s *status.Status) string {
	if len(s.Message()) > messageBytesMax {
		return strings.ToValidUTF8(s.Message()[:messageBytesMax], "") + "..."
	}
	return s.Message()
}

// writeWhole writes a response that has a length.
func writeWhole(w http.ResponseWriter, httpCode int, body []byte) error {
	w.Header().Set("Content-Length", strconv.Itoa(len(body)))
	writeHead(w, httpCode)
	_, err := w.Write(body)
	return err
}

var jsonType, noSniff = []string{"application/json"}, []string{"nosniff"}

func writeHead(w http.ResponseWriter, httpCode int) {
	w.Header()["Content-Type"], w.Header()["X-Content-Type-Options"] = jsonType, noSniff
	w.WriteHeader(httpCode)
}
