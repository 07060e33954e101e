// Command kiloraft is fine.
package main

import _ "github.com/kiloraft/kiloraft/attic" // want imports "has no layer"

func main() {}
