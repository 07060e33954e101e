//go:build unix

package process

import (
	"encoding/binary"
	"encoding/json"
	"fmt"
	"hash/crc32"
	"os"
	"path/filepath"

	bolt "go.etcd.io/bbolt"
	"go.etcd.io/etcd/api/v3/authpb"
	"go.etcd.io/etcd/api/v3/mvccpb"
	"golang.org/x/crypto/bcrypt"
	"google.golang.org/protobuf/encoding/protowire"
	"google.golang.org/protobuf/proto"

	"github.com/kiloraft/kiloraft/etcd/datadir"
)

// writeEtcdFiles gives each member the files of a stopped etcd 3.6 with two keys, a lease and authentication.
func (m *members) writeEtcdFiles() {
	m.password = "secret"
	buckets := m.etcdBuckets()
	for i := range m.peerURLs {
		metadata := numbers(uint64(i+1), 99)
		record := numbers(1, uint64(crc32.Checksum(metadata, crc32.MakeTable(crc32.Castagnoli))))
		record = protowire.AppendBytes(protowire.AppendTag(record, 3, protowire.BytesType), metadata)
		log := append(binary.LittleEndian.AppendUint64(nil, uint64(len(record))), record...)
		m.check(datadir.WriteFile(filepath.Join(m.dir(i).WAL(), "0-0.wal"), log))
		m.check(datadir.WriteFile(m.dir(i).Database(), nil))
		db, err := bolt.Open(m.dir(i).Database(), 0o600, nil)
		m.check(err)
		m.check(db.Update(func(tx *bolt.Tx) error {
			for name, records := range buckets {
				bucket, err := tx.CreateBucket([]byte(name))
				m.check(err)
				for key, value := range records {
					m.check(bucket.Put([]byte(key), value))
				}
			}
			return nil
		}), db.Close())
	}
}

func (m *members) etcdBuckets() map[string]map[string][]byte {
	must := func(b []byte, err error) []byte { m.check(err); return b }
	number := func(n uint64) string { return string(binary.BigEndian.AppendUint64(nil, n)) }
	key := func(name string, revision, lease int64) []byte {
		return must(proto.Marshal(&mvccpb.KeyValue{Key: []byte(name), CreateRevision: revision, ModRevision: revision,
			Version: 1, Lease: lease}))
	}
	root := &authpb.User{Name: []byte("root"), Roles: []string{"root"},
		Password: must(bcrypt.GenerateFromPassword([]byte(m.password), bcrypt.MinCost))}
	listed := map[string][]byte{}
	for i, url := range m.peerURLs {
		listed[fmt.Sprint(i+1)] = must(json.Marshal(fields{"id": i + 1, "peerURLs": []string{url}}))
	}
	return map[string]map[string][]byte{
		"members":   listed,
		"meta":      {"storageVersion": []byte("3.6.0"), "consistent_index": []byte(number(9))},
		"key":       {number(2) + "_" + number(0): key("old", 2, 0), number(3) + "_" + number(0): key("leased", 3, 7)},
		"lease":     {number(7): numbers(7, 3600)},
		"auth":      {"authEnabled": {1}},
		"authUsers": {"root": must(proto.Marshal(root))},
		"authRoles": {"root": must(proto.Marshal(&authpb.Role{Name: root.Name}))},
	}
}

// numbers encodes a message with the fields 1, 2, and so on.
func numbers(values ...uint64) (b []byte) {
	for i, n := range values {
		b = protowire.AppendVarint(protowire.AppendTag(b, protowire.Number(i+1), protowire.VarintType), n)
	}
	return b
}

// expectEtcdData also checks that etcd's database is kept once, and that etcd cannot start.
func (m *members) expectEtcdData() {
	m.expect("old")
	m.expect("leased")
	if ttl := m.call(0, "lease/timetolive", fields{"ID": 7}).GrantedTTL; ttl != "3600" {
		m.check(fmt.Errorf("the lease has a time to live of %q", ttl))
	}
	for i := range m.clientURLs {
		kept, _ := filepath.Glob(m.dir(i).Database() + ".etcd*")
		state, err := m.dir(i).Inspect()
		info, statErr := os.Stat(m.dir(i).Database() + ".etcd")
		m.check(err, statErr)
		if state != datadir.Kiloraft || len(kept) != 1 || info.Size() < 4096 {
			m.check(fmt.Errorf("member %d has state %d, and keeps %v with %d bytes", i, state, kept, info.Size()))
		}
	}
}
