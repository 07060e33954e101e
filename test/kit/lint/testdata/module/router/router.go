package router

import _ "github.com/kiloraft/kiloraft/internal/env/prod" // want imports "is not for router/router.go"
