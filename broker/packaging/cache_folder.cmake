# Sets FLUXMQ_CACHE to the folder outside the clone in which ./dev keeps downloads and compiled files.
set(FLUXMQ_CACHE $ENV{FLUXMQ_CACHE})
if(NOT FLUXMQ_CACHE)
    set(FLUXMQ_CACHE $ENV{HOME}/.cache/fluxmq)
endif()
