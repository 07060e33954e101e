package keys

import (
	"bytes"
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"os/exec"
	"os/signal"
	"path"
	"path/filepath"
	"regexp"
	"strings"
	"syscall"
	"time"
	"unicode"
	"unicode/utf8"

	"github.com/spf13/cobra"

	"github.com/kiloraft/kiloraft/client"
	"github.com/kiloraft/kiloraft/cmd/kiloraft/internal/cli"
	"github.com/kiloraft/kiloraft/internal/input"
	"github.com/kiloraft/kiloraft/internal/words"
	"github.com/kiloraft/kiloraft/shard"
)

func kvEditCommand(cc *cli.Context) *cobra.Command {
	return &cobra.Command{
		Use:   "edit KEY",
		Short: "Edit the value of a key in a text editor",
		Long: "Open the value of a key in the editor that VISUAL or EDITOR names, or in vi. When the editor exits, the " +
			"new value is written only if the key has not changed in the meantime. The key keeps its lease. If the " +
			"write fails, the error names a private file that contains your text.\n\n" +
			"Binary values are rejected. If the value had no final newline, one that the editor adds is removed. To " +
			"cancel, exit without saving or save an empty file. The exit code is 3 if the key does not exist." +
			cli.KeyHelp,
		Example: `  kiloraft kv edit config/app.yaml
  kiloraft kv edit hello -o json`,
		Args: cli.ArgumentNames(1, "KEY"),
		RunE: func(cmd *cobra.Command, args []string) error {
			key, err := cli.ParseKey(args[0])
			if err != nil {
				return err
			}
			return withClient(cmd.Context(), cc, operationOn("edit", key), func(ctx context.Context, c *client.Client) error {
				kv, err := c.Get(ctx, key)
				if err != nil {
					return err
				}
				if !isText(kv.Value) {
					return errors.New("the value is binary, and an editor could corrupt it; " +
						"use `kiloraft kv get` and `kiloraft kv put --value-file` instead")
				}
				kv.Key = key
				return editValue(ctx, cc, c, kv)
			})
		},
	}
}

const (
	editedBytesMax = 2 * shard.ValueBytesMax // leaves room for what an editor adds
	// editingTimeMin is less than a person needs. An editor that exits sooner has probably opened a window elsewhere.
	editingTimeMin = 2 * time.Second
)

// editRecord is the JSON output of an edit. Revision is that of the key's value afterward.
type editRecord struct {
	Key      string         `json:"key"`
	Changed  bool           `json:"changed"`
	Revision shard.Revision `json:"revision"`
}

// editValue removes its file unless that has text which may not be in the cluster.
func editValue(ctx context.Context, cc *cli.Context, c *client.Client, kv client.KeyValue) error {
	dir, err := os.MkdirTemp("", "kiloraft-edit-") // private, which also covers the editor's backup files
	if err != nil {
		return err
	}
	file := filepath.Join(dir, "value"+fileExtension.FindString(path.Ext(string(kv.Key))))
	if err := os.WriteFile(file, kv.Value, 0o600); err != nil {
		return errors.Join(err, os.RemoveAll(dir))
	}
	began := time.Now()
	editorErr := runEditor(cc, file)
	returnedAtOnce := time.Since(began) < editingTimeMin
	if ctx.Err() != nil { // the interrupt was meant for the editor; --timeout still applies
		ctx = context.WithoutCancel(ctx)
	}
	if info, err := os.Stat(file); err == nil && info.Size() > editedBytesMax {
		return fmt.Errorf("the edited file has %s bytes, but a value can have at most %s, so nothing was written; "+
			"your text is in %s", words.Count(info.Size()), words.Count(shard.ValueBytesMax), file)
	}
	saved, err := readInput(context.WithoutCancel(ctx), cc, file, editedBytesMax)
	if err != nil {
		return fmt.Errorf("cannot read the edited file, so nothing was written: %w", errors.Join(editorErr, err))
	}
	value := withoutEditorMarks(saved, kv.Value)
	record := editRecord{Key: shard.FormatUserKey(kv.Key), Revision: kv.Revision}
	record.Changed = len(value) > 0 && !bytes.Equal(value, kv.Value)
	if err = editorErr; err == nil && record.Changed {
		record.Revision, err = writeEdited(ctx, c, kv, value)
	}
	if err != nil && record.Changed {
		if !bytes.Equal(value, saved) && isText(value) {
			_ = os.WriteFile(file, value, 0o600) // for --value-file; otherwise the file only has an extra newline
		}
		return fmt.Errorf("%v; your text is in %s", cc.ErrorText(cli.WithoutOperation(err)), file)
	}
	if left, _ := os.ReadDir(dir); editorErr != nil && len(left) > 1 {
		return fmt.Errorf("%w; its recovery files are in %s", editorErr, dir)
	}
	if removeErr := os.RemoveAll(dir); removeErr != nil {
		cc.PrintMessage("kiloraft: warning: %v", removeErr)
	}
	switch {
	case err != nil:
		return err
	case record.Changed:
		return cc.PrintLine(record, "revision %d", record.Revision)
	case len(value) == 0 && len(kv.Value) > 0:
		cc.PrintMessage("kiloraft: the file is empty, so nothing was written; use `kiloraft kv put` for an empty value")
	case returnedAtOnce:
		cc.PrintMessage("kiloraft: the editor exited at once and the value was not changed, so nothing was written; " +
			"a graphical editor needs a flag that makes it wait, as in EDITOR='code --wait'")
	default:
		cc.PrintMessage("kiloraft: the value was not changed, so nothing was written")
	}
	return cc.Print(record, func(io.Writer) error { return nil })
}

// fileExtension matches the end of a key that the file keeps, so that the editor recognizes the format.
var fileExtension = regexp.MustCompile(`^\.[A-Za-z0-9]{1,8}$`)

// runEditor lets a shell split the editor's arguments, as git does. Interrupts are left to the editor, which may
// have unsaved text.
func runEditor(cc *cli.Context, file string) error {
	variable := func(name string) string {
		if cc.Variable(name) == "" {
			return ""
		}
		text, _ := cc.LookupEnv(name) // its quotes are for the shell
		return strings.TrimSpace(text)
	}
	editor := cmp.Or(variable("VISUAL"), variable("EDITOR"))
	if editor == "" && !cc.IsTerminal(cc.Stdin) {
		return errors.New("the default editor needs a terminal; set EDITOR, or use `kiloraft kv put`")
	}
	editor = cmp.Or(editor, "vi")
	cmd := exec.Command("sh", "-c", editor+` "$1"`, "sh", file)
	cmd.Stdin, cmd.Stdout, cmd.Stderr = cc.Stdin, cc.Stderr, cc.Stderr
	if cc.IsTerminal(cc.Stdout) {
		cmd.Stdout = cc.Stdout
	}
	interrupts := make(chan os.Signal, 1)
	signal.Notify(interrupts, os.Interrupt, syscall.SIGQUIT)
	defer signal.Stop(interrupts)
	if err := cmd.Run(); err != nil {
		return fmt.Errorf("the editor %q failed (%w), so nothing was written", editor, err)
	}
	return nil
}

// withoutEditorMarks decodes the saved file. It removes a final newline and a byte order mark, unless the original
// value had them.
func withoutEditorMarks(file, original []byte) []byte {
	saved := input.Decode(file)
	if mark := []byte(input.ByteOrderMark); bytes.HasPrefix(original, mark) && !bytes.Equal(saved, file) {
		saved = append(mark, saved...)
	}
	line, hasNewline := bytes.CutSuffix(saved, []byte("\n"))
	switch {
	case !hasNewline || bytes.HasSuffix(original, []byte("\n")):
		return saved
	case bytes.HasSuffix(original, []byte("\r")):
		return line
	}
	return bytes.TrimSuffix(line, []byte("\r"))
}

func writeEdited(ctx context.Context, c *client.Client, kv client.KeyValue, value []byte) (shard.Revision, error) {
	if len(value) <= shard.ValueBytesMax && !isText(value) { // a longer one gets the client's error
		return 0, errors.New("the edited file is not UTF-8 text, so nothing was written")
	}
	swap, err := c.CompareAndSwap(ctx, kv.Key, client.IfRevision(kv.Revision), value, client.WithLease(kv.Lease))
	switch {
	case err != nil || swap.Swapped:
		return swap.Revision, err
	case swap.Current.Revision == 0:
		return 0, errors.New("the key was deleted while you were editing it, so nothing was written")
	}
	return 0, fmt.Errorf("the key was changed at revision %d while you were editing it, so nothing was written",
		swap.Current.Revision)
}

// isText reports whether a value is UTF-8 without control characters other than white space.
func isText(value []byte) bool {
	isControl := func(r rune) bool { return unicode.IsControl(r) && !unicode.IsSpace(r) }
	return utf8.Valid(value) && !bytes.ContainsFunc(value, isControl)
}
