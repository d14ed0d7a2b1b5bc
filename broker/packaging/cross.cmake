# The toolchain file of the presets amd64 and arm64, which build for the other processor.
# `./dev build PROCESSOR` installs the compiler, and runs cross_libraries.sh.
include(${CMAKE_CURRENT_LIST_DIR}/cache_folder.cmake)
set(CMAKE_SYSTEM_NAME Linux)
set(CMAKE_SYSTEM_PROCESSOR ${FLUXMQ_PROCESSOR})
set(CMAKE_TRY_COMPILE_PLATFORM_VARIABLES FLUXMQ_PROCESSOR)
set(triplet ${FLUXMQ_PROCESSOR}-linux-gnu)
set(CMAKE_C_COMPILER ${triplet}-gcc)
set(CMAKE_CXX_COMPILER ${triplet}-g++)
set(CMAKE_CROSSCOMPILING_EMULATOR qemu-${FLUXMQ_PROCESSOR} -L /usr/${triplet})

set(CMAKE_SYSROOT ${FLUXMQ_CACHE}/libraries-${FLUXMQ_PROCESSOR})
set(CMAKE_FIND_ROOT_PATH_MODE_PROGRAM NEVER)
set(CMAKE_FIND_ROOT_PATH_MODE_LIBRARY ONLY)
set(ENV{PKG_CONFIG_SYSROOT_DIR} ${CMAKE_SYSROOT})
set(ENV{PKG_CONFIG_LIBDIR} ${CMAKE_SYSROOT}/usr/lib/${triplet}/pkgconfig:${CMAKE_SYSROOT}/usr/lib/pkgconfig)
