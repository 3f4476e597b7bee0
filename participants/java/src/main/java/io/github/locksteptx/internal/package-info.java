/** The starter's implementation. Nothing in this package is a stable API. */
package io.github.locksteptx.internal;
