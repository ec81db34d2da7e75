/*
 * split_limit.h
 *		The size of the parts of a batch that has failed, or has ended its process.
 */
#ifndef ACEMQ_SPLIT_LIMIT_H
#define ACEMQ_SPLIT_LIMIT_H

/* With four parts, one bad message wastes a third less work than with two, in about as many transactions. */
#define JOB_SPLIT_LIMIT(count) (((count) + 3) / 4)

#endif /* ACEMQ_SPLIT_LIMIT_H */
