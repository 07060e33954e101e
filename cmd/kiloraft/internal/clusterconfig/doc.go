// Package clusterconfig has the configuration of a cluster as a file: settings, roles, users, limits, pins and kept
// boundaries. It opens no file and no connection.
//
//	document := clusterconfig.Export(state)                  // export.go
//	file, err := clusterconfig.Read(reader)                  // read.go; yaml.go has aliases and merge keys
//	plan, err := clusterconfig.NewPlan(state, file, options) // plan.go, plan_access.go
//	err = plan.Run(ctx, call, progress)                      // run.go
//
// An entry that the file has is made equal to it: a role of the file has exactly the file's permissions and
// privileges. An entry that the file lacks stays, unless Options.Prune is set.
//
// A plan is a list of stages. A stage is a set of requests that may take effect in any order, and each request is that
// of a single command, such as `kiloraft role add`.
//
// # Invariants
//
// These hold after any request, so also if a plan is interrupted:
//
//   - A user has an access to a key, a privilege or the role root only if the old or the new state gives it.
//   - The user root is never deleted, and never loses the role root. While authentication is on, neither does the
//     caller.
//   - Limits and pins are set before anybody gains a right, and removed after all rights are lost. Only a cluster that
//     has no room for them loses some earlier.
//   - A plan depends only on the state and the file. So the next one does what remains, and there is nothing to resume.
//
// Nothing locks the cluster. The invariants assume that nobody else changes the same entries meanwhile.
package clusterconfig
