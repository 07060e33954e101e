// Package subprocess runs nodes and other programs beside a test or a measurement.
//
//	p, err := subprocess.Start(subprocess.Command(ctx, binary, "start", ...), logPath)
//	defer p.Kill()
//	line, err := p.AwaitLog(time.Minute, "the store is open")
//	err = p.Stop(syscall.SIGTERM, 30*time.Second)
//	err = subprocess.Run(subprocess.Command(ctx, binary, "status", "-o", "json")).Decode(&status)
//
// On Linux no process outlives the program that started it, even if that is killed. Signals go to
// the ID of the process alone.
package subprocess
