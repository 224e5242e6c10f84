# Membership, failover, addresses and restarts of several nodes.
lignum_e2e_test(address_change_test.cc)
lignum_e2e_test(failover_test.cc LIBRARIES fmt::fmt)
lignum_e2e_test(many_nodes_test.cc LIBRARIES fmt::fmt)
lignum_e2e_test(shard_move_test.cc LIBRARIES fmt::fmt)

lignum_python_test(operations_% EACH Membership Status StreamList Tunnel FollowAfterLoss)
foreach(test peers planned_restart slow_names)
  lignum_python_test(${test} TIMEOUT 180)
endforeach()
lignum_python_test(planned_restart_several_threads FILE planned_restart_test.py TIMEOUT 400
  ENVIRONMENT LOGD_REACTOR_THREADS=7)
