package redact

import (
	"bytes"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"

	"google.golang.org/grpc/status"
	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/reflect/protoreflect"
	"pgregory.net/rapid"

	"github.com/kiloraft/kiloraft/access/auth"
	"github.com/kiloraft/kiloraft/access/limits"
	"github.com/kiloraft/kiloraft/api"
	pb "github.com/kiloraft/kiloraft/api/kiloraftpb"
	"github.com/kiloraft/kiloraft/api/standbypb"
	"github.com/kiloraft/kiloraft/shard"
	"github.com/kiloraft/kiloraft/shard/listing"
)

// reader returns the rights of a user who may read some prefixes.
func reader(prefixes ...string) *auth.Rights {
	p := &auth.Policy{}
	err := errors.Join(p.AddUser("u", nil, true), p.AddRole("r"), p.GrantRole("u", "r"))
	for _, prefix := range prefixes {
		permission := auth.Permission{Access: auth.Read, Key: []byte(prefix), RangeEnd: listing.PrefixEnd([]byte(prefix))}
		err = errors.Join(err, p.GrantPermission("r", permission))
	}
	if err != nil {
		panic(err)
	}
	return auth.NewView(p).Rights("u")
}

func full(key string) []byte { return shard.UserKey([]byte(key)) }

func allMessages() (all []protoreflect.MessageDescriptor) {
	for _, m := range []proto.Message{&pb.Pin{}, &standbypb.Status{}} {
		messages := m.ProtoReflect().Descriptor().ParentFile().Messages()
		for i := range messages.Len() {
			all = append(all, messages.Get(i))
		}
	}
	return all
}

func TestListedFieldsExistOnce(t *testing.T) {
	for name := range classes {
		found := 0
		for _, m := range allMessages() {
			if m.Name() == name.message && m.Fields().ByName(name.field) != nil {
				found++
			}
		}
		if found != 1 {
			t.Errorf("%v names %d fields", name, found)
		}
	}
}

// fill puts a secret into every field of bytes or text that may have a key.
func fill(m protoreflect.Message, depth int) {
	for i := range m.Descriptor().Fields().Len() {
		f := m.Descriptor().Fields().Get(i)
		class, text := ClassOf(f), "\x02a secret"
		if class == Text {
			text = `at "a secret"`
		}
		secret, ok := map[protoreflect.Kind]protoreflect.Value{
			protoreflect.StringKind: protoreflect.ValueOfString(text),
			protoreflect.BytesKind:  protoreflect.ValueOfBytes([]byte(text)),
		}[f.Kind()]
		switch {
		case f.IsMap(), class == Public, class == Internal, class == Name, depth == 0:
		case f.Message() != nil && f.IsList():
			fill(m.Mutable(f).List().AppendMutable().Message(), depth-1)
		case f.Message() != nil:
			fill(m.Mutable(f).Message(), depth-1)
		case ok && f.IsList():
			m.Mutable(f).List().Append(secret)
		case ok:
			m.Set(f, secret)
		}
	}
}

func TestEveryFieldIsHiddenUnlessItIsListed(t *testing.T) {
	for _, m := range []proto.Message{&pb.StatusResponse{}, &pb.HeatMapResponse{}, &pb.CallersResponse{},
		&pb.MergePrefixResponse{}, &pb.InspectKeyResponse{}, &pb.UsageResponse{}, &standbypb.Status{}} {
		fill(m.ProtoReflect(), 8)
		filtered, _ := proto.Marshal(NewFilter(reader("own/"), nil).Message(m))
		if original, _ := proto.Marshal(m); bytes.Contains(filtered, []byte("secret")) || bytes.Contains(original, []byte(labelStart)) {
			t.Errorf("%q has become %q", original, filtered)
		}
	}
}

// TestLabelsKeepTheOrder also checks that exactly the readable keys stay, and that hot keys move no boundary's label.
func TestLabelsKeepTheOrder(t *testing.T) {
	keys := func(t *rapid.T, name string) []string {
		return rapid.SliceOfN(rapid.StringMatching(`[!(/a\x01]{1,3}`), 0, 12).Draw(t, name)
	}
	rapid.Check(t, func(t *rapid.T) {
		rights, bounds, hot := reader(keys(t, "readable")...), keys(t, "bounds"), keys(t, "hot")
		labels := func(hot []string) (got []string) {
			m := &pb.ShardInfo{}
			for _, key := range bounds {
				m.Replicas = append(m.Replicas, &pb.ReplicaInfo{Descriptor_: &pb.Descriptor{Start: full(key)}})
			}
			for _, key := range hot {
				m.Replicas = append(m.Replicas, &pb.ReplicaInfo{SplitKey: full(key)})
			}
			for _, r := range NewFilter(rights, nil).Message(m).(*pb.ShardInfo).Replicas {
				got = append(got, string(append(r.Descriptor_.GetStart(), r.SplitKey...)[1:]))
			}
			return got
		}
		all, got := slices.Concat(bounds, hot), labels(hot)
		if !slices.Equal(labels(nil), got[:len(bounds)]) {
			t.Fatalf("other keys change the labels of boundaries: %q", got)
		}
		for i, key := range all {
			if readable := rights.AllowsKey(auth.Read, []byte(key)); readable != (got[i] == key) || readable == IsHidden([]byte(got[i])) {
				t.Fatalf("%q has become %q", key, got[i])
			}
			for j, bound := range bounds {
				if (key < bound) != (got[i] < got[j]) || (i < len(bounds) && (key == bound) != (got[i] == got[j])) {
					t.Fatalf("%q and %q have become %q and %q", key, bound, got[i], got[j])
				}
			}
		}
	})
}

func TestNamedKeysStayOnlyAsBoundaries(t *testing.T) {
	f := NewFilter(nil, &pb.ListShardsRequest{Prefix: []byte("a/")})
	message := func(hot, refusal string) *pb.ReplicaInfo {
		return &pb.ReplicaInfo{Descriptor_: &pb.Descriptor{Start: full("a/"), End: full("a0")},
			HotKeys: []*pb.HotKey{{Key: full(hot)}}, SplitRefusal: refusal}
	}
	if got := f.Message(message("a/", `key "a/" is hot`)); !proto.Equal(got, message(Hidden, "key (hidden) is hot")) {
		t.Errorf("got %v", got)
	}
}

func TestACursorShowsProgress(t *testing.T) {
	label := func(key string) string { return fmt.Sprint(NewFilter(nil, nil).Message(&pb.Sweep{Start: full(key)})) }
	if first := label("a"); first != label("a") || first == label("b") {
		t.Errorf("%s, %s", first, label("b"))
	}
}

func TestTexts(t *testing.T) {
	for text, want := range map[string]string{
		`covers ["own/a", "secret"); see "Replicas that differ" in docs/x.md`:  `covers ["own/a", (hidden)); see "Replicas that differ" in docs/x.md`,
		"run `kiloraft limit set secret --keys 1`, or `kiloraft usage secret`": "run `kiloraft limit set …`, or `kiloraft usage …`",
		"run `kiloraft ops cancel 7` or `kiloraft placement resume`":           "run `kiloraft ops cancel 7` or `kiloraft placement resume`",
		"run `etcdctl get secret`":    "run `…`",
		`it was cut at "secr`:         "it was cut at (hidden)",
		`scan "{"secret":1}": failed`: "scan (hidden)",
		`in x"y, at "secret" in x"y`:  "in x(hidden)",
	} {
		if got := NewFilter(reader("own/"), nil).Text(text); got != want {
			t.Errorf("%s has become %s", text, got)
		}
	}
}

func FuzzText(f *testing.F) {
	f.Add("a\" b` c")
	f.Fuzz(func(t *testing.T, key string) {
		target := limits.Target{Prefix: key + "x"}
		text := fmt.Sprintf("%v at %s; run `kiloraft limit remove %s`.", target, shard.QuoteKey(full(target.Prefix)), target.Argument())
		if got := NewFilter(nil, nil).Text(text); got != "prefix (hidden) at (hidden); run `kiloraft limit remove …`." {
			t.Errorf("%s has become %s", text, got)
		}
	})
}

func TestErrorsKeepTheirTypes(t *testing.T) {
	f := NewFilter(nil, &pb.MergeShardsRequest{Key: []byte("m")})
	const text = `"m" is below "secret"`
	for _, err := range []error{
		&shard.InvalidError{Field: `prefix "secret"`, Reason: text}, &shard.NotReadyError{Shard: 2, Reason: text},
		&shard.WrongShardError{Shard: 2, Descriptors: []shard.Descriptor{{Span: shard.Span{Start: full("secret")}}}},
		fmt.Errorf("%w: %s", shard.ErrUndetermined, text), errors.New(text), shard.ErrBusy,
	} {
		filtered := f.Error(err)
		encoded, _ := proto.Marshal(status.Convert(filtered).Proto())
		before, after := api.Error(api.Status(err)), api.Error(filtered)
		if bytes.Contains(encoded, []byte("secret")) || status.Code(filtered) != status.Code(api.Status(err)) ||
			fmt.Sprintf("%T", before) != fmt.Sprintf("%T", after) ||
			strings.Contains(before.Error(), `"m"`) != strings.Contains(after.Error(), `"m"`) {
			t.Errorf("%v has become %T %q", err, after, encoded)
		}
	}
}

// TestNodesQuoteKeysInTexts keeps the packages that write texts for operators from formatting a key in a way that
// Filter.Text does not find.
func TestNodesQuoteKeysInTexts(t *testing.T) {
	unquoted := regexp.MustCompile(`shard\.(Format|Abbreviate)(User)?Key\(`)
	exempt := []string{
		"access/limits/limit.go", // the argument of a command
		"api/describe/nodes.go",  // the name of a member
		"node/quotas.go",         // the node's log
	}
	root := os.DirFS(filepath.Join("..", ".."))
	for _, dir := range strings.Fields(`access api/describe meta node placement raftgroup replica/internal replica/splitkey
		admin`) {
		err := fs.WalkDir(root, dir, func(path string, _ fs.DirEntry, err error) error {
			if path == "admin/doctor" || path == "admin/recovery" { // these run in the caller's process, or on redacted messages
				return fs.SkipDir
			}
			if err != nil || !strings.HasSuffix(path, ".go") || strings.HasSuffix(path, "_test.go") || slices.Contains(exempt, path) {
				return err
			}
			source, err := fs.ReadFile(root, path)
			if call := unquoted.Find(source); call != nil {
				t.Errorf("%s calls %s…); use shard.QuoteKey or shard.QuoteUserKey", path, call)
			}
			return err
		})
		if err != nil {
			t.Fatal(err)
		}
	}
}
