package raftpulse

// Planted says that the package was built with fault_term_back.
const Planted = unguarded
