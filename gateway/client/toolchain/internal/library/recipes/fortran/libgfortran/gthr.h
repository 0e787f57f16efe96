// This file replaces GCC's interface to threads. It offers no condition variables, so libgfortran starts no threads of its own.
#pragma once
#include <pthread.h>

#define __GTHREADS 1
#define __GTHREAD_MUTEX_INIT PTHREAD_MUTEX_INITIALIZER
#define __gthread_active_p() 1
#define __gthread_t pthread_t
#define __gthread_mutex_t pthread_mutex_t
#define __gthread_mutex_lock pthread_mutex_lock
#define __gthread_mutex_trylock pthread_mutex_trylock
#define __gthread_mutex_unlock pthread_mutex_unlock
#define __gthread_mutex_destroy pthread_mutex_destroy
#define __gthread_key_t pthread_key_t
#define __gthread_key_create pthread_key_create
#define __gthread_key_delete pthread_key_delete
#define __gthread_getspecific pthread_getspecific
#define __gthread_setspecific pthread_setspecific
