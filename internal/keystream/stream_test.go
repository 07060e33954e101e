package keystream

import (
	"bytes"
	"crypto/aes"
	"crypto/cipher"
	"testing"
)

func TestAnyPartAgreesWithOnePassOfCTR(t *testing.T) {
	key := [KeyBytes]byte{1, 2, 3}
	plain := bytes.Repeat([]byte("0123456"), bufferBytes/3)
	want := make([]byte, len(plain))
	block, _ := aes.NewCipher(key[:])
	cipher.NewCTR(block, make([]byte, aes.BlockSize)).XORKeyStream(want, plain)
	for _, offset := range []int{0, 1, 15, 16, 17, 4095, bufferBytes + 1} {
		var file bytes.Buffer
		n, err := New(key).Write(&file, plain[offset:], int64(offset))
		if err != nil || n != len(plain)-offset || !bytes.Equal(file.Bytes(), want[offset:]) {
			t.Fatalf("offset %d: wrote %d bytes, %v", offset, n, err)
		}
		New(key).XOR(file.Bytes(), file.Bytes(), int64(offset))
		if !bytes.Equal(file.Bytes(), plain[offset:]) {
			t.Fatalf("offset %d: the decrypted bytes differ", offset)
		}
	}
}
