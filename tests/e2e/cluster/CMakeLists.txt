# Membership, failover, addresses and restarts of several nodes.
lignum_test_sources(e2e_tests
  SOURCES
    address_change_test.cc
    failover_test.cc
    many_nodes_test.cc
    shard_move_test.cc)

lignum_python_test(operations_% EACH Membership Status StreamList Tunnel FollowAfterLoss)
lignum_python_test(peers TIMEOUT 900)
lignum_python_test(slow_names TIMEOUT 180)
lignum_python_test(planned_restart_% EACH OneNode Haproxy)
lignum_python_test(planned_restart_several_threads_% FILE planned_restart_test.py
  EACH OneNode Haproxy TIMEOUT 400 ENVIRONMENT LOGD_REACTOR_THREADS=7)
