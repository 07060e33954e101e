// Package chart draws bars and lines as SVG, for the results of the command compare.
package chart
