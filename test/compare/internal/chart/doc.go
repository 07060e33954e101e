// Package chart draws bars as SVG, for the results of the command compare.
package chart
