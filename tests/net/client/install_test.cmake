# Installs the client library into a fresh directory and builds a consumer program against it.
# Called with -DBUILD= (build tree), -DSOURCE= (consumer sources), -DCOMPILER=, -DWORK= (scratch).
function(run)
  execute_process(COMMAND ${ARGN} RESULT_VARIABLE failed OUTPUT_VARIABLE output
                  ERROR_VARIABLE output)
  if(failed)
    message(FATAL_ERROR "${ARGN}\n${output}")
  endif()
  message(STATUS "${output}")
endfunction()

file(REMOVE_RECURSE ${WORK})
run(${CMAKE_COMMAND} --install ${BUILD} --component client --prefix ${WORK}/prefix)
run(${CMAKE_COMMAND} -S ${SOURCE} -B ${WORK}/build -G Ninja -DCMAKE_CXX_COMPILER=${COMPILER}
    -DCMAKE_PREFIX_PATH=${WORK}/prefix)
run(${CMAKE_COMMAND} --build ${WORK}/build)
run(${WORK}/build/consumer)
# These programs give up on the unreachable node after a timeout.
run(${WORK}/build/logging 127.0.0.1:1)
run(${WORK}/build/spdlog_logging 127.0.0.1:1)
